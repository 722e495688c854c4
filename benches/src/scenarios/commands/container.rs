//! Runs a node in a container, where the kernel kills it if it needs too much memory. The image is empty; the container
//! borrows the programs and libraries of this machine.

use std::fs;
use std::path::Path;
use std::process::Command;

use causeway_testkit::docker;
use rustix::process::getuid;

const MEMORY_BYTES: u64 = 1 << 30;

/// Dropping it removes the container and its image.
pub(super) struct CappedContainer {
    /// The name of both.
    name: String,
}

impl CappedContainer {
    pub(super) fn prepare(directory: &Path) -> Self {
        assert_eq!(docker(&["info", "--format", "{{.MemoryLimit}}"]), "true", "Docker can't limit memory here");
        let name = format!("causeway-bench-{}", std::process::id());
        let archive = directory.join("empty.tar");
        fs::write(&archive, [0; 1_024]).unwrap();
        docker(&["import", archive.to_str().unwrap(), &name]);
        Self { name }
    }

    /// Returns the command that runs a binary in the container, in this directory. It passes these variables on.
    pub(super) fn wrapper(&self, binary: &Path, directory: &Path, variables: &[&str]) -> Vec<String> {
        let name = &self.name;
        let run = format!(
            "docker run --rm --pull never --name {name} --network host --memory {MEMORY_BYTES} \
             --memory-swap {MEMORY_BYTES} --user {}",
            getuid().as_raw()
        );
        let mut words = Vec::from_iter(run.split(' ').map(str::to_owned));
        words.extend(variables.iter().map(|variable| format!("--env={variable}")));
        let borrowed = ["/bin", "/lib", "/lib64", "/usr", "/etc/hosts"].map(Path::new).into_iter().chain([binary]);
        words.extend(borrowed.filter(|path| path.exists()).map(|path| format!("--volume={0}:{0}:ro", path.display())));
        words.push(format!("--volume={0}:{0}", directory.display()));
        words.push(format!("--workdir={}", directory.display()));
        words.push(name.clone());
        words
    }

    /// Returns the process id of the running node.
    pub(super) fn process(&self) -> u32 {
        docker(&["container", "inspect", "--format", "{{.State.Pid}}", &self.name]).parse().unwrap()
    }
}

impl Drop for CappedContainer {
    fn drop(&mut self) {
        for subcommand in ["rm", "rmi"] {
            // The container may have removed itself.
            let _ = Command::new("docker").args([subcommand, "--force", &self.name]).output();
        }
    }
}
