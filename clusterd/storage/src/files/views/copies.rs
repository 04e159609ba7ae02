//! The files of a checkpoint that is copied from one node to another. They keep their ids. All of this blocks.

use super::{Manifest, ViewFiles, in_views};
use crate::files::IncomingCopy;
use crate::listen::lock;
use parts::{Extent, Part, PartId, Result};
use std::sync::Arc;

impl ViewFiles {
    /// The parts of another node's manifest that are not here. The others stay while the manifest lives.
    pub fn missing_parts(&self, manifest: &Manifest) -> Vec<Arc<Part>> {
        let _turn = lock(&self.shared.removal_turn);
        self.shared.files.pins.watch(manifest.parts());
        let sizes = lock(&self.shared.sizes);
        manifest
            .parts()
            .filter(|part| !sizes.contains_key(&part.id))
            .cloned()
            .collect()
    }

    pub fn read_piece(&self, id: PartId, extent: Extent) -> Result<Vec<u8>> {
        self.shared.files.read(id, extent).map_err(in_views)
    }

    /// Writes one of the [`ViewFiles::missing_parts`].
    ///
    /// # Errors
    /// XX001 if these are not its bytes.
    pub fn put_copy(&self, part: &Part, pieces: &[Vec<u8>]) -> Result<()> {
        self.check_room()?;
        let mut copy = IncomingCopy::new(&self.shared.files, part).map_err(in_views)?;
        pieces
            .iter()
            .try_for_each(|piece| copy.append(piece))
            .map_err(in_views)?;
        copy.finish()
            .map_err(in_views)
            .inspect_err(|_| drop(self.shared.files.remove(part.id)))?;
        self.add_file(part);
        Ok(())
    }
}
