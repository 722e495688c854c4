//! Files that an editor or a shell of Windows has saved work like the clean ones.

use std::fs;

use causeway_testkit::init::InitDirectory;

type Encode = fn(&str) -> Vec<u8>;

const ENCODINGS: [Encode; 4] = [
    |text| text.replace('\n', "\r\n").into_bytes(),
    |text| format!("\u{feff}{text}").into_bytes(),
    |text| utf16(text, u16::to_le_bytes),
    |text| utf16(text, u16::to_be_bytes),
];

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(bytes).collect()
}

fn save_as(place: &InitDirectory, files: &[&str], encode: Encode) {
    for file in files {
        fs::write(place.path(file), encode(&place.read(file))).unwrap();
    }
}

fn save_host_as(place: &InitDirectory, host: &str, encode: Encode) {
    for file in ["causeway.toml", "secret", "tokens", "ca.pem", "node.pem", "node-key.pem"] {
        save_as(place, &[&format!("{host}/{file}")], encode);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_and_commands_read_files_in_each_encoding() {
    for encode in ENCODINGS {
        let (place, ports) = InitDirectory::with_free_ports(&["127.0.0.1"]);
        save_host_as(&place, "127.0.0.1", encode);
        let _node = place.start("127.0.0.1", ports[0]).await;
        place.client("causeway set key value --context-file causeway-cluster/context").printed();
        save_as(&place, &["ca.pem", "admin.token", "context"], encode);
        assert_eq!(place.client("causeway get key --context-file causeway-cluster/context").printed(), "value");
    }
}

#[test]
fn init_reads_files_in_each_encoding() {
    for encode in ENCODINGS {
        let place = InitDirectory::with(&["a"]);
        let secret = place.read("a/secret");
        save_host_as(&place, "a", encode);
        save_as(&place, &["ca-key.pem", "client.env"], encode);
        place.init_succeeds(&["--add", "b"]);
        assert!(place.read("client.env").ends_with("\nexport CAUSEWAY_NODE=\"https://a:8000,https://b:8000\"\n"));
        // A UTF-8 byte order mark is part of the secret.
        let expected = String::from_utf8(encode(&secret)).unwrap_or(secret);
        assert_eq!(place.read("b/secret").trim(), expected.trim());
    }
}

#[test]
fn token_is_appended_only_to_a_file_in_utf8() {
    let place = InitDirectory::with(&["a", "b"]);
    let append =
        |host| place.shell(&format!("causeway token new --scope read --add-to causeway-cluster/{host}/tokens"));
    save_as(&place, &["a/tokens"], ENCODINGS[1]);
    assert_eq!(append("a").code, Some(0));
    save_as(&place, &["b/tokens"], ENCODINGS[2]);
    assert!(append("b").failed(2).contains("must be saved as UTF-8"));
}
