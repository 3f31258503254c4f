//! The released module `setstone::backups`.

pub use crate::core::backups::{
    BackupError, Content, Empty, Format, Survey, open, recognize, stream, survey, with_root,
};

pub mod bolt {
    pub use crate::core::backups::bolt::{Cursor, Database, RECOGNIZED_BYTES, Writer, is_database};
}

pub mod etcd {
    pub use crate::core::backups::etcd::{Origin, Reader, Status, Writer, status};
}

pub mod place {
    pub use crate::core::backups::place::{
        ByteStream, Fetched, Found, Place, PlaceError, Places, Remedy, Spool, Upload,
    };

    pub mod name {
        pub use crate::core::backups::place::name::Name;
    }
}

pub mod snapshot {
    pub use crate::core::backups::snapshot::{Reader, SmallItems, change, head};
}

impl place::Places {
    pub async fn list(&self, folder: &place::Place) -> Result<Vec<place::Found>, place::PlaceError> {
        Ok(self.contents(folder).await?.files)
    }
}
