//! Three sites as network namespaces, joined by a bridge in a fourth one. They need root, `unshare` and `ip`.
//!
//! The namespaces have no names and no link to the host's network. The kernel removes them when their last process ends.

use std::fs::File;
use std::io::{Read, Write};
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::process::{Command, Stdio};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::command::{KillOnDrop, succeed};

pub const SITES: usize = 3;

/// Returns the address of a site, from a range that is reserved for examples.
pub fn site_address(site: usize) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, 1 + site as u8)
}

pub struct Network {
    switch: Namespace,
    sites: [Namespace; SITES],
}

impl Network {
    pub fn create() -> Self {
        let switch = Namespace::create();
        switch.ip("link add name switch up type bridge");
        let hardware_address = |site: usize| format!("02:00:00:00:00:0{}", site + 1);
        let sites = std::array::from_fn(|site| {
            let namespace = Namespace::create();
            let peer = format!("name eth0 address {} netns {}", hardware_address(site), namespace.holder.0.id());
            switch.ip(&format!("link add name site{site} up master switch type veth peer {peer}"));
            namespace.ip(&format!("address add {}/24 dev eth0", site_address(site)));
            namespace.ip("link set dev eth0 up");
            namespace.ip("link set dev lo up");
            // Without permanent entries, ARP would fail in a partition, and the kernel would report that to senders.
            for other in (0..SITES).filter(|other| *other != site) {
                let neighbour = format!("{} lladdr {}", site_address(other), hardware_address(other));
                namespace.ip(&format!("neighbour add {neighbour} dev eth0 nud permanent"));
            }
            namespace
        });
        Self { switch, sites }
    }

    /// Moves this thread to a site. The sockets, threads and processes that it creates there stay there.
    pub fn enter(&self, site: usize) -> NamespaceGuard {
        self.sites[site].enter()
    }

    /// Silently drops all packets between this site and the others.
    pub fn isolate(&self, site: usize) {
        self.switch.ip(&format!("link set dev site{site} nomaster"));
    }

    pub fn heal(&self, site: usize) {
        self.switch.ip(&format!("link set dev site{site} master switch"));
    }
}

/// Moves its thread back to the previous network namespace on drop.
#[must_use]
pub struct NamespaceGuard {
    previous: File,
}

impl Drop for NamespaceGuard {
    fn drop(&mut self) {
        move_into(&self.previous);
    }
}

struct Namespace {
    /// An idle process in the namespace. It ends with its input, so also if this process is killed.
    holder: KillOnDrop,
}

impl Namespace {
    fn create() -> Self {
        let holder =
            Command::new("unshare").args(["--net", "cat"]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut holder = KillOnDrop(holder.expect("network namespaces need util-linux's unshare"));
        // The echo proves that the holder has left the host's network.
        let sent = holder.0.stdin.as_mut().unwrap().write_all(b"\n");
        let echo = holder.0.stdout.as_mut().unwrap().read_exact(&mut [0]);
        sent.and(echo).expect("network namespaces need root");
        Self { holder }
    }

    fn enter(&self) -> NamespaceGuard {
        let previous = File::open("/proc/thread-self/ns/net").unwrap();
        move_into(&File::open(format!("/proc/{}/ns/net", self.holder.0.id())).unwrap());
        NamespaceGuard { previous }
    }

    fn ip(&self, arguments: &str) {
        let _inside = self.enter();
        succeed(Command::new("ip").args(arguments.split(' ')));
    }
}

fn move_into(namespace: &File) {
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
}
