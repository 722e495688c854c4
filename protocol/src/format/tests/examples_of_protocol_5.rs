//! The examples of what protocol 5 adds to metas and entries.

use super::examples::dot;
use crate::causality::{Hlc, WallMs};
use crate::types::{Meta, Sibling, Siblings};

pub(super) fn field_with_ordinal() -> Siblings {
    let meta = Meta { since: WallMs(1_000), written: WallMs(2_000), ordinal: 3, ..Meta::default() };
    Sibling { meta: Some(meta.into()), ..Sibling::new(dot(4, 5, 7), Hlc(99), 1, "v".into()) }.into()
}
