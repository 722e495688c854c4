//! The express thread serves the few connections whose requests must not wait behind those of clients.
//!
//! Such a connection may share its port with clients, and must not touch their threads even for its handshake. So it shows a
//! mark in its first packet. The mark only chooses the thread, and gives no right.

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;

use super::Workers;

const SEARCHED_BYTES: usize = 1024;
/// A connection that is silent for so long is an ordinary one.
const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub struct ExpressThread {
    pub mark: &'static str,
    pub workers: Arc<Workers>,
}

impl ExpressThread {
    pub(super) async fn takes(&self, stream: &TcpStream) -> bool {
        let mut first = vec![0; SEARCHED_BYTES];
        let Ok(Ok(length)) = timeout(FIRST_BYTES_TIMEOUT, stream.peek(&mut first)).await else { return false };
        first[..length].windows(self.mark.len()).any(|bytes| bytes == self.mark.as_bytes())
    }
}
