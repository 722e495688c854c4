//! A client for server-sent events.

use reqwest::{RequestBuilder, Response};
use serde_json::Value;
use tokio::time::timeout;

use crate::HANG_TIMEOUT;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub name: String,
    pub id: Option<String>,
    pub data: String,
}

impl Event {
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.data).unwrap_or_else(|error| panic!("{error}: {}", self.data))
    }

    /// Returns the id; panics if there is none.
    pub fn cursor(&self) -> &str {
        self.id.as_deref().unwrap_or_else(|| panic!("no id: {self:?}"))
    }
}

pub struct Events {
    response: Response,
    buffer: Vec<u8>,
    /// Length of the buffer's start that was searched and contains no end of an event. It ends between characters.
    looked_at: usize,
}

impl Events {
    /// Sends a request and returns the event stream, or the response if its status is not 200.
    pub async fn open(request: RequestBuilder) -> Result<Result<Self, Response>, reqwest::Error> {
        let (client, request) = request.build_split();
        let mut request = request?;
        // The timeout covers the whole stream, which stays open during all the waits of a test.
        request.timeout_mut().get_or_insert(10 * HANG_TIMEOUT);
        let response = client.execute(request).await?;
        if response.status() != 200 {
            return Ok(Err(response));
        }
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        assert_eq!(response.headers()["cache-control"], "no-store");
        Ok(Ok(Self { response, buffer: Vec::new(), looked_at: 0 }))
    }

    /// Returns the next event, which must come in time and have this name. Skips `cursor` events, unless it expects one.
    pub async fn expect(&mut self, name: &str) -> Event {
        let event = timeout(HANG_TIMEOUT, self.next_notable(name == "cursor")).await.expect("an event in time");
        let event = event.unwrap_or_else(|| panic!("the end, not {name}"));
        assert_eq!(event.name, name, "{event:?}");
        event
    }

    pub async fn expect_end(&mut self) {
        assert_eq!(timeout(HANG_TIMEOUT, self.next_notable(false)).await.expect("an end in time"), None);
    }

    /// An idle watch gets `cursor` events, so a slow machine can put one before any other event.
    async fn next_notable(&mut self, wants_cursor: bool) -> Option<Event> {
        while let Some(event) = self.next().await.unwrap() {
            if wants_cursor || event.name != "cursor" {
                return Some(event);
            }
        }
        None
    }

    /// Returns the next event, or `None` at the end of the stream. An event without an empty line after it is ignored.
    pub async fn next(&mut self) -> Result<Option<Event>, reqwest::Error> {
        loop {
            let new = &self.buffer[self.looked_at..];
            // The buffer may end inside a character.
            let whole = std::str::from_utf8(new).map_or_else(|error| error.valid_up_to(), str::len);
            let new = std::str::from_utf8(&new[..whole]).unwrap();
            if let Some(end) = new.find("\n\n") {
                let text: Vec<u8> = self.buffer.drain(..self.looked_at + end + 2).collect();
                self.looked_at = 0;
                return Ok(Some(parse(std::str::from_utf8(&text).unwrap())));
            }
            self.looked_at += whole - usize::from(new.ends_with('\n'));
            match self.response.chunk().await? {
                Some(piece) => self.buffer.extend_from_slice(&piece),
                None => return Ok(None),
            }
        }
    }
}

fn parse(text: &str) -> Event {
    let (mut name, mut id, mut data) = (None, None, None);
    for line in text.trim_end_matches('\n').lines() {
        let (field, value) = line.split_once(": ").unwrap_or_else(|| panic!("no field: {line}"));
        let slot = match field {
            "event" => &mut name,
            "id" => &mut id,
            "data" => &mut data,
            _ => panic!("no such field: {line}"),
        };
        assert!(slot.replace(value.to_owned()).is_none(), "given twice: {text}");
    }
    Event { name: name.unwrap(), id, data: data.unwrap() }
}
