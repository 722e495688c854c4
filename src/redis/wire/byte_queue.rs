//! The bytes that a connection has not parsed or not sent yet, with their memory reservations.

use std::collections::VecDeque;

use causeway_util::budget::Reservation;

use crate::limits::memory::{ALLOWANCE_BYTES, compact};

/// The queue merges buffers (*chunks*) that are shorter than this. That saves system calls, and bounds the number of chunks.
const MIN_CHUNK_BYTES: usize = 4 << 10;
/// The largest buffer that an empty queue keeps for its next use.
const SPARE_BYTES: usize = 512;

pub(crate) struct ByteQueue {
    /// No chunk is empty.
    chunks: VecDeque<Vec<u8>>,
    /// The number of bytes already consumed from the first chunk.
    offset: usize,
    /// The total length of the chunks, including the consumed part of the first one.
    pub(crate) bytes: usize,
    pub(crate) reservation: Reservation,
    /// The reservation that came with a large reply. Until the queue is empty, the reply's bytes count against it, and not against
    /// `reservation`.
    pub(crate) large_reply_reservation: Option<Reservation>,
    /// The reservation for queued notices (invalidations and `MONITOR` lines), which have a budget of their own.
    notice_reservation: Option<Reservation>,
    spare: Vec<u8>,
}

impl ByteQueue {
    pub(crate) fn new(reservation: Reservation) -> Self {
        Self {
            chunks: VecDeque::new(),
            offset: 0,
            bytes: 0,
            reservation,
            large_reply_reservation: None,
            notice_reservation: None,
            spare: Vec::new(),
        }
    }

    fn count(&mut self) {
        self.large_reply_reservation.take_if(|_| self.bytes == 0);
        self.notice_reservation.take_if(|reservation| {
            reservation.resize(reservation.counted().min(self.bytes));
            self.bytes == 0
        });
        self.reservation
            .resize(self.bytes.saturating_sub(self.large_reply_reservation.as_ref().map_or(0, Reservation::counted)));
    }

    pub(crate) fn charged(&self) -> usize {
        self.reservation.charged() + self.large_reply_reservation.as_ref().map_or(0, Reservation::charged)
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes - self.offset
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub(crate) fn chunks(&self) -> usize {
        self.chunks.len()
    }

    /// Returns an empty buffer, which may have capacity from an earlier use.
    pub(crate) fn take_spare(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.spare)
    }

    pub(crate) fn push_copy(&mut self, bytes: &[u8]) {
        let mut chunk = self.take_spare();
        chunk.reserve_exact(bytes.len());
        chunk.extend_from_slice(bytes);
        self.push(chunk);
    }

    /// Appends encoded [notices](crate::clients::notices). `reservation` belongs to the budget for unread notices, and keeps
    /// counting these bytes until they are sent.
    pub(crate) fn push_notices(&mut self, encoded: Vec<u8>, mut reservation: Reservation) {
        let earlier = self.notice_reservation.as_ref().map_or(0, Reservation::counted);
        reservation.resize(earlier + encoded.len());
        self.notice_reservation = Some(reservation);
        self.push(encoded);
    }

    pub(crate) fn push(&mut self, chunk: Vec<u8>) {
        self.bytes += chunk.len();
        self.count();
        match self.chunks.back_mut() {
            _ if chunk.is_empty() => {}
            Some(last) if last.len() + chunk.len() <= MIN_CHUNK_BYTES => last.extend(chunk),
            // A small chunk in an empty queue is usually consumed at once. So don't copy it just to free its spare capacity.
            None if chunk.capacity() <= 2 * ALLOWANCE_BYTES => self.chunks.push_back(chunk),
            // Don't compact the chunk: the large reply's reservation already covers its spare capacity.
            _ if self.large_reply_reservation.is_some() => self.chunks.push_back(chunk),
            _ => self.chunks.push_back(compact(chunk)),
        }
    }

    /// Returns the unconsumed bytes of the first chunk. The result is empty only if the queue is empty.
    pub(crate) fn front(&self) -> &[u8] {
        self.chunks.front().map_or(&[], |chunk| &chunk[self.offset..])
    }

    /// Removes bytes that [`front`](Self::front) returned.
    pub(crate) fn advance(&mut self, bytes: usize) {
        self.offset += bytes;
        if let Some(mut chunk) = self.chunks.pop_front_if(|chunk| chunk.len() == self.offset) {
            if chunk.capacity() <= SPARE_BYTES {
                chunk.clear();
                self.spare = chunk;
            }
            self.bytes -= std::mem::take(&mut self.offset);
            self.count();
            if self.chunks.is_empty() {
                self.chunks.shrink_to(4);
            }
        }
    }
}
