//! The score of a member of a sorted set.

/// An `f64` that is neither NaN nor -0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Score(u64);

const SIGN: u64 = 1 << 63;

impl Score {
    pub const ZERO: Self = Self(SIGN);
    pub(crate) const BYTES: usize = 8;

    pub fn new(number: f64) -> Option<Self> {
        let bits = (number + 0.0).to_bits();
        (!number.is_nan()).then_some(Self(if bits & SIGN == 0 { bits | SIGN } else { !bits }))
    }

    pub fn get(self) -> f64 {
        f64::from_bits(if self.0 & SIGN == 0 { !self.0 } else { self.0 & !SIGN })
    }

    /// Returns an order-preserving encoding: the bytes of two scores compare as the scores do.
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        self.0.to_be_bytes()
    }

    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let score = Self(u64::from_be_bytes(bytes.try_into().ok()?));
        Self::new(score.get()).filter(|valid| *valid == score)
    }

    /// Returns the exclusive upper bound for this score in the score index. An address there has a score and then a member's name,
    /// and the result sorts after all addresses with this score.
    pub(crate) fn after(self) -> [u8; Self::BYTES] {
        (self.0 + 1).to_be_bytes()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn bytes_have_the_order_of_the_scores(one in any::<f64>(), other in prop::num::f64::ANY) {
            let Some((low, high)) = Score::new(one).zip(Score::new(other)) else { return Ok(()) };
            prop_assert_eq!(Some(low.to_bytes().cmp(&high.to_bytes())), one.partial_cmp(&other));
            prop_assert_eq!((Score::from_bytes(&high.to_bytes()), high.get()), (Some(high), other));
        }
    }
}
