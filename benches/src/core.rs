//! Single operations of the protocol, for measuring time (`cargo bench`) and for counting instructions (`bench
//! instructions`).
//!
//! `prepare` creates the input for a number of repetitions. Its cost is not measured.

mod formats;
mod replicas;
mod states;

pub struct Piece {
    pub name: &'static str,
    /// Whether it takes ten microseconds or more, so that fewer repetitions are enough.
    pub large: bool,
    /// Creates the input for this many repetitions, and returns a function that runs one.
    pub prepare: fn(usize) -> Box<dyn FnMut()>,
}

pub const PIECES: &[Piece] = &[
    Piece { name: "write, staged and applied", large: false, prepare: replicas::write::<1> },
    Piece { name: "64 writes in one commit", large: true, prepare: replicas::write::<64> },
    Piece { name: "push of 64 ops, delivered", large: true, prepare: replicas::deliver_64 },
    Piece { name: "digest and answer, 50 nodes", large: false, prepare: replicas::digest },
    Piece { name: "siblings: apply to 1", large: false, prepare: states::apply::<1> },
    Piece { name: "siblings: apply to 64", large: false, prepare: states::apply::<64> },
    Piece { name: "siblings: merge 1", large: false, prepare: states::merge::<1> },
    Piece { name: "siblings: merge 64", large: true, prepare: states::merge::<64> },
    Piece { name: "op: encode", large: false, prepare: formats::encode_op },
    Piece { name: "op: decode", large: false, prepare: formats::decode_op },
    Piece { name: "push of 64 ops: encode", large: true, prepare: formats::encode_push },
    Piece { name: "push of 64 ops: decode", large: true, prepare: formats::decode_push },
    Piece { name: "context, 1 node: encode", large: false, prepare: formats::encode_context::<1> },
    Piece { name: "context, 1 node: decode", large: false, prepare: formats::decode_context::<1> },
    Piece { name: "context, 10 nodes: encode", large: false, prepare: formats::encode_context::<10> },
    Piece { name: "context, 10 nodes: decode", large: false, prepare: formats::decode_context::<10> },
    Piece { name: "key record, 1 sibling: encode", large: false, prepare: formats::encode_siblings::<1> },
    Piece { name: "key record, 1 sibling: decode", large: false, prepare: formats::decode_siblings::<1> },
    Piece { name: "key record, 64 siblings: decode", large: true, prepare: formats::decode_siblings::<64> },
    Piece { name: "push of 1 KiB: encode, decode", large: false, prepare: formats::unsigned::<1024> },
    Piece { name: "push of 1 KiB: prove, check, both ways", large: false, prepare: formats::signed::<1024> },
    Piece { name: "push of 1 MiB: encode, decode", large: true, prepare: formats::unsigned::<1048576> },
    Piece { name: "push of 1 MiB: prove, check, both ways", large: true, prepare: formats::signed::<1048576> },
];

pub fn piece(name: &str) -> Option<&'static Piece> {
    PIECES.iter().find(|piece| piece.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_core_benchmark_runs() {
        for piece in PIECES {
            let mut play = (piece.prepare)(3);
            (0..3).for_each(|_| play());
        }
    }
}
