//! File systems as people have them: with other programs' files, with other users' files, read-only, and through FUSE.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::Command;

use causeway_testkit::namespace::enter_mounts;
use causeway_testkit::{Disk, back_up, restore, succeed, until};

const NOBODY: u32 = 65_534;

fn large(number: usize) -> String {
    format!("{number:010}").repeat(10_000)
}

fn run(program: &str, arguments: &[&dyn AsRef<OsStr>]) {
    succeed(Command::new(program).args(arguments));
}

/// Puts other programs' files and folders into a directory, and returns the files.
fn litter(directory: &Path, names: &[&str]) -> Vec<PathBuf> {
    let paths: Vec<_> = names.iter().map(|name| directory.join(name)).collect();
    for path in &paths {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "stray").unwrap();
    }
    paths
}

const HIDDEN: [&str; 6] = [".snapshot/hourly.0", ".DS_Store", ".gitkeep", ".nfs0001", "lost+found/#12", "@eaDir/1"];

/// Returns a stopped node's disk with all kinds of files: it was restored, and has the large values `0` and `1`.
async fn restored() -> Disk {
    let (source, disk) = (Disk::empty(), Disk::empty());
    let (node, backup) = (source.launch.start_ready().await, source.beside("backup"));
    node.api.set("0", &large(0)).await;
    back_up(source.launch.port, &backup);
    litter(disk.data(), &HIDDEN);
    restore(&backup, disk.data(), 0).printed();
    let node = disk.launch.start_ready().await;
    node.api.set("1", &large(1)).await;
    assert!(node.terminate().await.success());
    disk
}

#[tokio::test]
async fn a_new_directory_may_have_stray_files() {
    let disk = Disk::empty();
    let strays = litter(disk.data(), &HIDDEN);
    let letter = litter(disk.data(), &["letter.txt"]).remove(0);
    assert!(disk.launch.failed_start().await.contains("move letter.txt out of it"));
    fs::remove_file(letter).unwrap();
    disk.launch.start_ready().await.api.set("a", "1").await;
    assert!(strays.iter().all(|stray| stray.exists()));
}

#[tokio::test]
async fn stray_files_in_any_folder_are_left_alone() {
    let disk = restored().await;
    let folders: Vec<_> = disk.paths().into_iter().filter(|path| path.is_dir() && is_own(&disk, path)).collect();
    assert!(["tables", "large", "log"].iter().all(|name| folders.iter().any(|folder| folder.ends_with(name))));
    let names = [&HIDDEN[..], &["version notes", "keys.tar", "keys.old/1", "1 (copy)"]].concat();
    let strays: Vec<_> = folders.iter().flat_map(|folder| litter(folder, &names)).collect();
    fs::write(&strays[0], vec![1; 8 << 20]).unwrap();
    let node = disk.launch.start_ready().await;
    assert!([node.api.read("0").await, node.api.read("1").await] == [Some(large(0)), Some(large(1))]);
    assert!(node.api.status().await["disk_bytes"].as_u64().unwrap() < 8 << 20, "a snapshot counts as data");
    assert_eq!(strays.iter().find(|stray| !stray.exists()), None);
}

fn is_own(disk: &Disk, path: &Path) -> bool {
    let inside = path.strip_prefix(disk.data()).unwrap();
    inside.as_os_str().is_empty() || ["store", "identity", "lock"].iter().any(|own| inside.starts_with(own))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and setpriv"]
async fn a_file_of_another_user_is_named_with_the_remedy() {
    let disk = restored().await;
    // Without these capabilities, root is a user like any other.
    let launch =
        disk.launch.clone().under(vec!["setpriv".into(), "--bounding-set=-all".into(), "--inh-caps=-all".into()]);
    let give = |path: &Path, user| chown(path, Some(user), None).unwrap();
    let paths = disk.paths();
    paths.iter().for_each(|path| run("chmod", &[&"go=", &path]));
    paths.iter().filter(|path| !is_own(&disk, path)).for_each(|stray| give(stray, NOBODY));
    // A value file is a second name of a file of the log.
    let is_value_file = |path: &Path| path.parent().unwrap().ends_with("large");
    for path in paths.iter().filter(|path| is_own(&disk, path) && !is_value_file(path) && path.exists()) {
        give(path, NOBODY);
        let log = launch.failed_start().await;
        let line = log.lines().last().filter(|line| line.contains(path.to_str().unwrap()));
        assert!(line.is_some_and(|line| line.contains("let user 0") && !line.contains("damaged")), "{path:?}: {log}");
        give(path, 0);
    }

    // A running node names them, too.
    let node = launch.start_ready().await;
    let is_named = |path: &Path, text: &str| {
        text.contains(&format!("{}: Permission denied (os error 13); let user 0", path.display()))
    };
    node.api.set("2", &large(2)).await;
    let value_file = disk.paths().into_iter().find(|path| is_value_file(path)).unwrap();
    give(&value_file, NOBODY);
    let answer = node.api.get("/keys/2").await.json().to_string() + &node.log();
    assert!(is_named(&value_file, &answer), "{answer}");
    let tables = paths.iter().find(|path| path.ends_with("tables")).unwrap();
    give(tables, NOBODY);
    for _ in 0..5 {
        node.api.set("fills the write buffer", &"v".repeat(7 << 20)).await;
    }
    until(async || is_named(tables, &node.log_of_this_start()).then_some(()), async || node.log()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace"]
async fn a_read_only_file_system_is_named_with_the_remedy() {
    if enter_mounts() {
        let disk = Disk::empty();
        disk.launch.start_ready().await.kill();
        let _mount = Mount::new("mount", &[&"--bind", &"--read-only", &disk.data(), &disk.data()], disk.data());
        let log = disk.launch.failed_start().await;
        assert!(
            log.contains(disk.data().to_str().unwrap()) && log.contains("mount its file system for writing"),
            "{log}"
        );
    }
}

struct Mount(PathBuf);

impl Mount {
    fn new(program: &str, arguments: &[&dyn AsRef<OsStr>], at: &Path) -> Self {
        run(program, arguments);
        Self(at.to_owned())
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // The mount also ends with the test's namespace.
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

/// Each name of a hard link has its own cached length there.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a mount namespace, FUSE, bindfs and mergerfs"]
async fn large_values_are_right_on_fuse() {
    if !enter_mounts() {
        return;
    }
    for (program, options) in [("bindfs", "rw"), ("mergerfs", "minfreespace=0,cache.files=auto-full,cache.attr=120")] {
        let disk = Disk::empty();
        let beneath = disk.beside("beneath");
        [&beneath, disk.data()].iter().for_each(|path| fs::create_dir(path).unwrap());
        let _mount = Mount::new(program, &[&"-o", &options, &beneath, &disk.data()], disk.data());
        for first in [0, 50] {
            let node = disk.launch.start_ready().await;
            for number in first..first + 50 {
                node.api.set(&number.to_string(), &large(number)).await;
                for read in [number, number / 2] {
                    assert!(node.api.read(&read.to_string()).await == Some(large(read)), "{program}: {read}");
                }
            }
            assert!(!node.log().contains("damaged"), "{program}");
        }
    }
}
