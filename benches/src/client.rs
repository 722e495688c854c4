//! Single requests of the driver, to inspect a system. The load generator has its own client.

use std::io::{Read, Write};
use std::net::TcpStream;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::waiting::WAIT_TIMEOUT;

#[derive(Clone, Serialize, Deserialize)]
pub struct Answer {
    pub status: u16,
    /// The headers, as received.
    pub headers: Vec<(String, String)>,
    pub body: String,
}

impl Answer {
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(given, _)| given.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }

    /// Fails unless the status is 200.
    pub fn ok(self) -> Result<Self> {
        ensure!(self.status == 200, "a request is answered {}: {}", self.status, self.body);
        Ok(self)
    }
}

pub fn get(port: u16, path: &str) -> Result<Answer> {
    send(port, "GET", path, "", "")
}

/// Sends a GET request and parses the JSON of the answer.
pub fn json(port: u16, path: &str) -> Result<Value> {
    Ok(serde_json::from_str(&get(port, path)?.ok()?.body)?)
}

/// Returns the text of a request. Each line of `headers` has its line end. `body` is JSON, or empty for none.
pub fn request(method: &str, path: &str, headers: &str, body: &str) -> String {
    let content = match body {
        "" => String::new(),
        _ => format!("Content-Type: application/json\r\nContent-Length: {}\r\n", body.len()),
    };
    format!("{method} {path} HTTP/1.1\r\nHost: bench\r\n{headers}{content}\r\n{body}")
}

/// Sends a [request] on a new connection.
pub fn send(port: u16, method: &str, path: &str, headers: &str, body: &str) -> Result<Answer> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
    stream.write_all(request(method, path, &format!("Connection: close\r\n{headers}"), body).as_bytes())?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    let mut fields = [httparse::EMPTY_HEADER; 32];
    let mut response = httparse::Response::new(&mut fields);
    let httparse::Status::Complete(head_bytes) = response.parse(text.as_bytes())? else {
        bail!("the answer to {path} is cut");
    };
    let owned = |header: &httparse::Header<'_>| (header.name.into(), String::from_utf8_lossy(header.value).into());
    Ok(Answer {
        status: response.code.context("an answer without a status")?,
        headers: response.headers.iter().map(owned).collect(),
        body: text[head_bytes..].to_owned(),
    })
}
