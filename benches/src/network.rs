//! Three sites as network namespaces, joined by a bridge in a fourth one.
//!
//! The namespaces have no names and no link to the host's network. The kernel removes them when their last process ends,
//! so nothing remains, even if the driver is killed.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::process::{Process, output_of};

pub const SITES: usize = 3;
const OWN_NAMESPACE: &str = "/proc/thread-self/ns/net";

/// The address of a site, from a range that is reserved for examples.
pub fn site_address(site: usize) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, 1 + site as u8)
}

pub struct Network {
    switch: Namespace,
    sites: Vec<Namespace>,
}

impl Network {
    /// Whether this process has the tools and the rights to make a network. If not, says that it is skipped.
    pub fn is_possible() -> bool {
        let trial = "ip link add type bridge && ip link add type veth";
        let is_possible = output_of(Command::new("unshare").args(["--net", "sh", "-c", trial])).is_ok();
        if !is_possible {
            eprintln!("skipped: network namespaces need root, util-linux's unshare and iproute2");
        }
        is_possible
    }

    pub fn new(directory: &Path) -> Result<Self> {
        let switch = Namespace::new(directory)?;
        switch.ip("link add name switch up type bridge")?;
        let hardware_address = |site: usize| format!("02:00:00:00:00:0{}", site + 1);
        let mut sites = Vec::new();
        for site in 0..SITES {
            let namespace = Namespace::new(directory)?;
            let peer = format!("name eth0 address {} netns {}", hardware_address(site), namespace.holder.id());
            switch.ip(&format!("link add name site{site} up master switch type veth peer {peer}"))?;
            namespace.ip(&format!("address add {}/24 dev eth0", site_address(site)))?;
            namespace.ip("link set dev eth0 up")?;
            namespace.ip("link set dev lo up")?;
            // Without permanent entries, ARP would fail in a partition, and the kernel would report that to senders.
            for other in (0..SITES).filter(|other| *other != site) {
                let (address, hardware) = (site_address(other), hardware_address(other));
                namespace.ip(&format!("neighbour add {address} lladdr {hardware} dev eth0 nud permanent"))?;
            }
            sites.push(namespace);
        }
        Ok(Self { switch, sites })
    }

    /// Runs `work` at a site. The sockets, threads and processes that it creates stay there.
    pub fn at<T>(&self, site: usize, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.sites[site].enter(work)
    }

    /// Silently drops all packets between this site and the others.
    pub fn cut_off(&self, site: usize) -> Result<()> {
        self.switch.ip(&format!("link set dev site{site} nomaster"))
    }

    pub fn heal(&self, site: usize) -> Result<()> {
        self.switch.ip(&format!("link set dev site{site} master switch"))
    }
}

struct Namespace {
    /// An idle process, by whose id `ip` finds the namespace.
    holder: Process,
    file: File,
}

impl Namespace {
    fn new(directory: &Path) -> Result<Self> {
        let mut command = Command::new("unshare");
        let mut holder = Process::start("namespace", directory, command.args(["--net", "sleep", "infinity"]))?;
        let (own, path) = (fs::read_link(OWN_NAMESPACE)?, format!("/proc/{}/ns/net", holder.id()));
        holder.until("in a new namespace", || fs::read_link(&path).is_ok_and(|namespace| namespace != own))?;
        Ok(Self { holder, file: File::open(path)? })
    }

    fn enter<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let move_into = |file: &File| move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network));
        let own = File::open(OWN_NAMESPACE)?;
        move_into(&self.file).context("a network namespace can't be entered")?;
        let result = work();
        move_into(&own).context("a network namespace can't be left")?;
        result
    }

    fn ip(&self, arguments: &str) -> Result<()> {
        self.enter(|| output_of(Command::new("ip").args(arguments.split(' '))).map(drop))
    }
}
