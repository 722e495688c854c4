//! The migration of elements from format 8 to the current [layout](crate::disk::elements::layout). In format 8, tombstones lie among
//! the values, and there is no reset index. A [GC pass](crate::disk::elements::gc) without a bulk delete moves the tombstones and
//! builds the index. New writes use the current layout meanwhile.

use causeway_protocol::format::bulk_delete::GcPass;

use crate::StorageError;
use crate::disk::engine::Engine;
use crate::disk::record::{self, RecordKey};

impl Engine {
    /// Marks the engine as having the current layout, and queues a GC pass that migrates any existing elements. Does nothing if the
    /// engine is already marked. Call before the first write.
    pub(crate) fn begin_migration(&self) -> Result<(), StorageError> {
        let mark = RecordKey::Layout.encode();
        if self.get(&self.now(), &mark)?.is_some() {
            return Ok(());
        }
        let has_elements = self.range(&self.now(), record::elements_range()).next().is_some();
        let write = self.begin_write();
        write.put(&mark, Some(&[]));
        if has_elements {
            self.add_gc_pass(&write, GcPass { delete: None, ranges: vec![record::elements_range()] });
            self.versions.change_elements(|state| state.is_migrating = true);
        }
        Ok(())
    }
}
