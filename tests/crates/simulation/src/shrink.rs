//! Shrinks a failing schedule: drops steps as long as the same property still fails (Zeller, Hildebrandt, "Simplifying
//! and Isolating Failure-Inducing Input", 2002, in its simplest form).

/// The largest number of schedules to try.
const MAX_TRIES: usize = 3_000;

/// Returns the indices of steps that are enough to make `fails` true, after dropping as many others as possible.
pub fn shrink(steps: usize, fails: impl Fn(&[usize]) -> bool) -> Vec<usize> {
    let mut kept: Vec<usize> = (0..steps).collect();
    let mut chunk = kept.len().div_ceil(2);
    let mut tries = 0;
    while chunk > 0 && tries < MAX_TRIES {
        let mut start = 0;
        let mut dropped = false;
        while start < kept.len() && tries < MAX_TRIES {
            tries += 1;
            let end = (start + chunk).min(kept.len());
            let fewer: Vec<usize> = kept[..start].iter().chain(&kept[end..]).copied().collect();
            if fails(&fewer) {
                kept = fewer;
                dropped = true;
            } else {
                start = end;
            }
        }
        if chunk == 1 && !dropped {
            break;
        }
        chunk = chunk.div_ceil(2);
    }
    kept
}
