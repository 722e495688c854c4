# shellcheck shell=bash disable=SC1090,SC1091,SC2029,SC2154
# Hosts for walk.sh and shop.sh, and the commands that both use. Each host has its own network, processes and system directories, and a systemd that runs only the journal.
[ $$ = 1 ] || { echo "this script changes mounts and networks, so it needs the namespaces of sites.rs" && exit 2; }
top=$PWD

# Hides the directories that an installation changes.
private_directories() { # private_directories SCRATCH
  mkdir -p "$1"
  mount -t tmpfs none "$1"
  mkdir "$1"/{upper,work}
  mount -t overlay none -o "lowerdir=/etc,upperdir=$1/upper,workdir=$1/work" /etc
  for directory in /var/lib /var/log /var/tmp /usr/local/bin; do mount -t tmpfs -o mode=755 none "$directory"; done
}

# Runs in the namespaces of a host, and becomes its first process.
boot() { # boot NAME
  private_directories "$top/hosts/$1/system"
  mount -t tmpfs -o mode=755 none /run
  # systemd must not change the settings of this machine's kernel, or write to its console.
  for path in /proc/sys /sys; do mount --bind -o ro "$path" "$path"; done
  for device in /dev/console /dev/kmsg; do [ ! -e "$device" ] || mount --bind /dev/null "$device"; done
  mount -t cgroup2 none /sys/fs/cgroup
  mount -t tmpfs -o mode=755 none /etc/systemd/system
  cd /etc/systemd/system || exit
  cp /lib/systemd/system/systemd-journald.{service,socket} .
  for target in basic network-online multi-user shutdown; do echo '[Unit]' >"$target.target"; done
  printf '[Unit]\nWants=systemd-journald.socket\n' >sysinit.target
  # The disks of the hosts are too small for the reserve.
  mkdir causeway.service.d
  printf '[Service]\nEnvironment=CAUSEWAY_MIN_FREE_BYTES=0\n' >causeway.service.d/test.conf
  exec env -i container=test SYSTEMD_UNIT_PATH=/etc/systemd/system SYSTEMD_GENERATOR_PATH=/nonexistent \
    /lib/systemd/systemd --unit=sysinit.target
}

make_hosts() { # make_hosts NAME...
  local host number=1
  mount -t tmpfs none /run
  private_directories "$top/system"
  mkdir cgroups bin
  mount -t cgroup2 none cgroups
  cgroup=$(mktemp -d "$top/cgroups/causeway-test.XXXX")
  ip link set lo up
  ip link add wan up type bridge
  ip address add 192.0.2.1/24 dev wan
  echo '127.0.0.1 localhost' >/etc/hosts
  for host; do echo "192.0.2.$((++number)) $host" >>/etc/hosts; done
  number=1
  for host; do
    ip netns add "$host"
    ip link add "to$((++number))" up master wan type veth peer name eth0 netns "$host"
    nsenter --net="/run/netns/$host" sh -ec "ip address add 192.0.2.$number/24 dev eth0; ip link set eth0 up; ip link set lo up"
    mkdir -p "hosts/$host/home" "$cgroup/$host"
    (
      echo "$BASHPID" >"$cgroup/$host/cgroup.procs"
      exec nsenter --net="/run/netns/$host" unshare --mount --cgroup --ipc --uts --pid --mount-proc --kill-child \
        bash -ec "top=\$1; $(declare -f private_directories boot); boot \$2" boot "$top" "$host"
    ) &
    echo $! >"hosts/$host/parent"
    disown
  done
  # The hosts have no SSH server. rsync passes the user as an option.
  cat >bin/ssh <<EOF
#!/bin/bash --norc
[ "\$1" != -l ] || shift 2
host=$top/hosts/\${1#root@} && shift
exec nsenter --target "\$(pgrep --parent "\$(<"\$host/parent")")" --mount --net --pid --ipc --uts --cgroup \\
  env -i --chdir "\$host/home" PATH=/usr/local/bin:/usr/sbin:/usr/bin bash --norc -ec "\$*"
EOF
  chmod +x bin/ssh
  PATH=$top/bin:/usr/local/bin:$PATH
}

cut_power() { # cut_power NAME: ends all processes of a host at once
  kill -KILL "$(<"$top/hosts/$1/parent")"
}

# A cgroup outlives its namespace, and can be removed only when its processes have ended.
remove_hosts() {
  local host
  for host in "$top"/hosts/*; do cut_power "${host##*/}" 2>/dev/null || true; done
  for _ in {1..600}; do
    ! find "$cgroup" -depth -type d -exec rmdir {} + 2>/dev/null || return 0
    command sleep 0.1
  done
}

show_logs() { # show_logs STATUS COMMAND
  [ "$1" != 0 ] || return 0
  echo "last command: $2"
  for host in "$top"/hosts/*; do ssh "${host##*/}" journalctl --unit causeway --lines 15 --output cat 2>/dev/null || true; done
}

eventually() {
  local deadline=$((SECONDS + timeout))
  until "$@" >attempt 2>&1; do
    ((SECONDS < deadline)) || { echo "gave up: $*" && cat attempt && exit 1; }
    command sleep 0.05
  done
}

type_here() { echo "== $1" && source "typed/$1"; }
type_at() { echo "== $2, at $1" && ssh "$1" "$(<"typed/$2")"; }

redis() { REDISCLI_AUTH=$(<"$top/shop.token") timeout "$timeout" redis-cli --tls --cacert "$top/causeway-cluster/ca.pem" -h "$@"; }

install_binary() { # install_binary BINARY HOST...: on the hosts, and on the operator's machine
  local host
  mkdir -p release
  ln -sf "$1" release/causeway-0-x86_64-unknown-linux-gnu
  (cd release && sha256sum -- causeway-* >SHA256SUMS)
  for host in "${@:2}"; do
    cp -P --remove-destination release/* "hosts/$host/home"
    eventually ssh "$host" systemctl is-active sysinit.target
    type_at "$host" 'The binary'
  done
  (cd release && source '../typed/The binary')
}

start_cluster() {
  # A reader would interrupt the page's loop if it did not end.
  local deadline=$((SECONDS + timeout))
  # shellcheck disable=SC2317
  sleep() { if ((SECONDS < deadline)); then command sleep "$@"; else exit 1; fi; }
  type_here Start
  unset -f sleep
}
