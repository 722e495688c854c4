//! `causeway secret`: creates one secret for all nodes, once, and never shows it.

use std::path::{Path, PathBuf};
use std::{fs, thread};

use causeway_testkit::{Run, run};
use tempfile::TempDir;

use super::mode;

const OLD: &str = "1111111111111111111111111111111111111111\n";
const NEW: &str = "2222222222222222222222222222222222222222\n";

fn secret(arguments: &[&str], file: &Path) -> Run {
    run(&[&["secret"], arguments, &[file.to_str().unwrap()]].concat())
}

fn files(directory: &TempDir) -> (PathBuf, PathBuf) {
    (directory.path().join("secret"), directory.path().join("source"))
}

#[test]
fn concurrent_commands_create_one_secret() {
    let directory = TempDir::new().unwrap();
    let (file, source) = files(&directory);
    let printed = thread::scope(|scope| {
        let all = [(); 8].map(|()| scope.spawn(|| secret(&["--from", source.to_str().unwrap()], &file).printed()));
        all.map(|one| one.join().unwrap())
    });
    assert_eq!(printed.iter().filter(|line| line.ends_with(" has a new secret\n")).count(), 1, "{printed:?}");
    assert_eq!(printed.iter().filter(|line| line.ends_with(" has the secrets that it had\n")).count(), 7);
    let made = fs::read_to_string(&file).unwrap();
    assert!(made.len() == 65 && made.trim_end().bytes().all(|byte| byte.is_ascii_hexdigit()));
    assert!(printed.iter().all(|line| !line.contains(made.trim_end())));
    assert_eq!(mode(&file), 0o600);
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "nothing else is left");

    let other = directory.path().join("other");
    secret(&["--group"], &other).printed();
    assert_eq!(mode(&other), 0o640);
    assert_ne!(fs::read_to_string(&other).unwrap(), made);
}

#[test]
fn source_secrets_replace_existing_ones() {
    let directory = TempDir::new().unwrap();
    let (file, source) = files(&directory);
    fs::write(&file, OLD).unwrap();
    let from = ["--from", source.to_str().unwrap()];
    secret(&from, &file).printed();
    assert_eq!(fs::read_to_string(&file).unwrap(), OLD);
    let both = format!("# while they are exchanged\n{OLD}{NEW}");
    fs::write(&source, &both).unwrap();
    assert!(secret(&from, &file).printed().ends_with(&format!(" has the secrets of {}\n", source.display())));
    assert_eq!(fs::read_to_string(&file).unwrap(), both);
}

#[test]
fn invalid_secret_file_is_an_error_and_unchanged() {
    let directory = TempDir::new().unwrap();
    let (file, source) = files(&directory);
    fs::write(&source, "hunter2\n").unwrap();
    let from = ["--from", source.to_str().unwrap()];
    for held in [None, Some(OLD)] {
        if let Some(held) = held {
            fs::write(&file, held).unwrap();
        }
        let why = secret(&from, &file).failed(3);
        assert!(why.contains("source, has a secret of 7 characters") && !why.contains("hunter2"), "{why}");
        assert_eq!(fs::read_to_string(&file).ok().as_deref(), held);
    }
    fs::write(&file, "").unwrap();
    assert!(secret(&[], &file).failed(3).contains("has no secret"));
    assert_eq!(fs::read_to_string(&file).unwrap(), "");
    assert!(secret(&[], directory.path()).failed(3).contains("can't be read"));
    assert!(secret(&[], &directory.path().join("nowhere/secret")).failed(3).contains("can't be written"));
}
