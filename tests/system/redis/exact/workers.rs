//! Workers that wait in `BRPOP` for numbered jobs.

use std::sync::Arc;
use std::thread::{self, JoinHandle};

use causeway_testkit::redis::{Client, encode, is_error, until_blocked};
use causeway_testkit::until;
use parking_lot::Mutex;

use super::testbed::Testbed;

const MAX_JOBS: usize = 1_000_000;

/// The job that ends a worker.
const END: &str = "end";

pub(super) struct Workers {
    queue: &'static str,
    jobs: Arc<Mutex<Vec<usize>>>,
    /// Each returns the error that has ended it early.
    threads: Vec<JoinHandle<Option<String>>>,
}

impl Workers {
    /// Starts so many workers at each of these nodes, and waits until they block.
    pub(super) async fn start(bed: &Testbed, ids: &[u32], count: usize, queue: &'static str) -> Self {
        let mut workers = Self { queue, jobs: Arc::default(), threads: Vec::new() };
        for id in ids {
            for _ in 0..count {
                let (client, jobs) = (bed.client(*id), workers.jobs.clone());
                workers.threads.push(thread::spawn(move || work(client, queue, &jobs)));
            }
            until_blocked(&mut bed.client(*id), count).await;
        }
        workers
    }

    pub(super) async fn until_done(&self, count: usize) {
        let done = || self.jobs.lock().len();
        until(async || (done() >= count).then_some(()), async || format!("{} of {count} jobs are done", done())).await;
    }

    /// Ends the workers after the waiting jobs. Returns their jobs in order, and the errors that have ended some early.
    pub(super) fn stop(self, producer: &mut Client) -> (Vec<usize>, Vec<String>) {
        producer.call(&format!("LPUSH {}{}", self.queue, format!(" {END}").repeat(self.threads.len())));
        let errors = self.threads.into_iter().filter_map(|thread| thread.join().unwrap()).collect();
        let mut jobs = self.jobs.lock().clone();
        jobs.sort_unstable();
        (jobs, errors)
    }
}

fn work(mut client: Client, queue: &str, jobs: &Mutex<Vec<usize>>) -> Option<String> {
    // A worker waits through several steps of a test.
    client.stream.set_read_timeout(Some(4 * causeway_testkit::HANG_TIMEOUT)).unwrap();
    for _ in 0..MAX_JOBS {
        client.send(&encode(&format!("BRPOP {queue} 0")));
        match client.next_reply() {
            None => return Some("the node has closed the connection".into()),
            Some(error) if is_error(&error) => return Some(error.to_string()),
            Some(popped) if popped[1] == END => return None,
            Some(popped) => jobs.lock().push(popped[1].as_str().unwrap().parse().unwrap()),
        }
    }
    Some("too many jobs".into())
}
