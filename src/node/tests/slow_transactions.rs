//! Slow transactions, such as scripts, keep their order and let other commands go first.

use std::sync::{Mutex, mpsc};

use futures_util::future::join_all;

use super::*;
use crate::writers::STEP_TIME;

#[tokio::test]
async fn other_commands_overtake_slow_transactions() {
    const TRANSACTIONS: usize = 8;
    let running = start_on(Arc::default(), ROOMY);
    let (all_queued, queueing) = mpsc::channel::<()>();
    let (queueing, runs) = (Arc::new(Mutex::new(queueing)), Arc::new(Mutex::new(Vec::new())));
    let slow = |number| {
        let (queueing, runs) = (queueing.clone(), runs.clone());
        running.handle.transact(1, None, move |reader| {
            let _ = queueing.lock().unwrap().recv();
            std::thread::sleep(STEP_TIME);
            let sees_write = reader.with_records(|records| !records.siblings("k").unwrap().is_empty());
            runs.lock().unwrap().push((number, sees_write));
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>(((), Write::new(Vec::new())))
        })
    };
    let transactions = join_all((0..TRANSACTIONS).map(slow));
    let (outcomes, written, ()) =
        tokio::join!(biased; transactions, running.handle.write(write("k", "v")), async { drop(all_queued) });
    assert!(outcomes.iter().all(Result::is_ok) && written.is_ok());
    let runs = runs.lock().unwrap().clone();
    assert!(runs.iter().map(|(number, _)| *number).eq(0..TRANSACTIONS), "{runs:?}");
    assert!(runs[2..].iter().all(|(_, sees_write)| *sees_write), "{runs:?}");
    tokio::task::spawn_blocking(|| running.stop()).await.unwrap();
}
