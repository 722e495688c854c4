//! Runs a node in a container, where the kernel kills it if it needs too much memory. The image is empty; the container
//! borrows the programs and libraries of this machine.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use rustix::process::getuid;

use crate::process::output_of;
use crate::systems::causeway::Launch;

/// Becomes the node, and stops it when the input ends, as it does with the driver.
const ENTRY_POINT: &str = r#"exec 3<&0; (read line <&3; kill $$) & exec "$@""#;

/// Dropping it removes the container and its image.
pub struct CappedContainer {
    /// Of both.
    name: String,
    bytes: u64,
}

impl CappedContainer {
    /// Fails if this machine has no Docker that can limit memory.
    pub fn prepare(directory: &Path, bytes: u64) -> Result<Self> {
        ensure!(docker(&["info", "--format", "{{.MemoryLimit}}"])? == "true", "Docker can't limit memory here");
        let name = format!("causeway-bench-{}", std::process::id());
        let archive = directory.join("empty.tar");
        fs::write(&archive, [0; 1_024])?;
        docker(&["import", &archive.to_string_lossy(), &name])?;
        Ok(Self { name, bytes })
    }

    /// Returns the command that runs a node in the container.
    pub fn command(&self, launch: &Launch) -> Vec<String> {
        let Self { name, bytes } = self;
        let run = format!(
            "docker run --rm --interactive --pull never --name {name} --network host --memory {bytes} \
             --memory-swap {bytes} --user {}",
            getuid().as_raw()
        );
        let mut under = Vec::from_iter(run.split(' ').map(str::to_owned));
        under.extend(launch.environment().iter().map(|(variable, _)| format!("--env={variable}")));
        let borrowed =
            ["/bin", "/lib", "/lib64", "/usr", "/etc/hosts"].map(Path::new).into_iter().chain([&*launch.binary]);
        under.extend(borrowed.filter(|path| path.exists()).map(|path| format!("--volume={0}:{0}:ro", path.display())));
        under.push(format!("--volume={0}:{0}", launch.directory.display()));
        under.extend([name, "/bin/sh", "-c", ENTRY_POINT, "sh"].map(str::to_owned));
        under
    }

    /// Returns the process id of the running node.
    pub fn process(&self) -> Result<u32> {
        Ok(docker(&["container", "inspect", "--format", "{{.State.Pid}}", &self.name])?.parse()?)
    }
}

impl Drop for CappedContainer {
    fn drop(&mut self) {
        // The container may have removed itself.
        let _ = docker(&["rm", "--force", &self.name]);
        let _ = docker(&["rmi", "--force", &self.name]);
    }
}

fn docker(arguments: &[&str]) -> Result<String> {
    output_of(Command::new("docker").args(arguments))
}
