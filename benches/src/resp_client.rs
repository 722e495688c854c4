//! A blocking client of the Redis protocol that returns whole replies. The load generator has its own client.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

/// Spaces separate the words of the command.
pub fn encode(command: &str) -> String {
    let words: Vec<String> = command.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    format!("*{}\r\n{}", words.len(), words.concat())
}

/// A connection. After an error, it must not be used again.
pub struct RespClient(BufReader<TcpStream>);

impl RespClient {
    /// `timeout` limits the connect, and each read and write.
    pub fn connect(address: SocketAddr, timeout: Duration) -> Result<Self> {
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        stream.set_nodelay(true)?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Returns the socket, for a caller that has read all replies.
    pub fn into_stream(self) -> TcpStream {
        self.0.into_inner()
    }

    /// Sends a command, whose words are separated by spaces. An error reply is an error.
    pub fn call(&mut self, command: &str) -> Result<Value> {
        self.0.get_mut().write_all(encode(command).as_bytes())?;
        self.reply()
    }

    /// Sends all commands at once, and then reads their replies.
    pub fn pipeline(&mut self, commands: &[String]) -> Result<Vec<Value>> {
        self.send(commands)?;
        commands.iter().map(|_| self.reply()).collect()
    }

    /// Like [`pipeline`](Self::pipeline), but passes on each string, number and length of an array, and keeps none.
    pub fn skim(&mut self, commands: &[String], mut take: impl FnMut(&[u8])) -> Result<()> {
        self.send(commands)?;
        let mut line = String::new();
        let mut string = Vec::new();
        let mut missing = commands.len();
        while missing > 0 {
            missing -= 1;
            line.clear();
            self.0.read_line(&mut line)?;
            match line.trim_end().split_at_checked(1).context("the server closed the connection")? {
                ("-", error) => bail!("{error}"),
                ("$", length) if length != "-1" => {
                    string.resize(length.parse::<usize>()? + 2, 0);
                    self.0.read_exact(&mut string)?;
                    take(&string);
                }
                ("*", count) if count != "-1" => {
                    missing += count.parse::<usize>()?;
                    take(line.as_bytes());
                }
                _ => take(line.as_bytes()),
            }
        }
        Ok(())
    }

    fn send(&mut self, commands: &[String]) -> Result<()> {
        let bytes: String = commands.iter().map(|command| encode(command)).collect();
        Ok(self.0.get_mut().write_all(bytes.as_bytes())?)
    }

    fn reply(&mut self) -> Result<Value> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        ensure!(line.ends_with("\r\n"), "the server closed the connection");
        Ok(match line.trim_end().split_at_checked(1).context("an empty reply")? {
            ("$" | "*", "-1") => Value::Null,
            ("+", text) => text.into(),
            (":", number) => number.parse::<i64>()?.into(),
            ("*", count) => (0..count.parse::<usize>()?).map(|_| self.reply()).collect::<Result<_>>()?,
            ("$", length) => {
                let mut bytes = vec![0; length.parse::<usize>()? + 2];
                self.0.read_exact(&mut bytes)?;
                std::str::from_utf8(&bytes[..bytes.len() - 2])?.into()
            }
            _ => bail!("the server answers {}", line.trim_end()),
        })
    }
}
