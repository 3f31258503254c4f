//! Whether a name means a folder, what a folder of backups contains, and its removal.

use super::{Found, Kind, Listing, Place, PlaceError, Places, Remedy, local, name};

impl Places {
    /// Returns the files or objects of a folder, sorted by name, and the names of its subfolders. A folder that cannot be
    /// listed is an error: a missing directory or bucket too. In an existing bucket, every folder exists.
    pub async fn contents(&self, folder: &Place) -> Result<Listing, PlaceError> {
        self.listing(folder, None).await
    }

    /// Returns the files or objects whose names sort after `after`, and none for a missing directory.
    pub(crate) async fn list_after(&self, folder: &Place, after: &str) -> Result<Vec<Found>, PlaceError> {
        Ok(self.listing(folder, Some(after)).await?.files)
    }

    async fn listing(&self, folder: &Place, after: Option<&str>) -> Result<Listing, PlaceError> {
        match &folder.0 {
            Kind::Path(path) => {
                let (files, path, after) = (self.files.clone(), path.clone(), after.map(str::to_owned));
                let list = move || match after {
                    Some(after) => local::or_missing(local::list(&*files, &path, &after)),
                    None => local::list(&*files, &path, ""),
                };
                self.blocking(folder, list).await
            }
            #[cfg(feature = "clouds")]
            Kind::Cloud(location) => {
                location.open(&self.buckets, folder).list(after.unwrap_or_default()).await
            }
            _ => Err(folder
                .error(Remedy::Change, "this place has no list; use a directory, s3://, gs:// or az://")),
        }
    }

    /// Returns this access for a member that makes its backups to `folder`.
    #[must_use]
    pub fn with_own_folder(self, folder: Option<Place>) -> Self {
        Self { own_folder: folder, ..self }
    }

    /// Returns whether a place is that folder. It may be written with a slash or without, and with `age+` or without.
    pub fn is_own_folder(&self, place: &Place) -> bool {
        self.own_folder.as_ref().is_some_and(|own| own.join("").0 == place.join("").0)
    }

    /// Returns whether a reader takes a place for a folder: that of [`Places::with_own_folder`], a directory, or a name in
    /// an object store that ends with `/` or that no object has. So is an empty or refused name, if objects lie below it.
    /// A path that does not exist is no folder.
    ///
    /// Fails for any other name that both a folder and an object with content have.
    pub async fn is_folder(&self, place: &Place) -> Result<bool, PlaceError> {
        if self.is_own_folder(place) {
            return Ok(true);
        }
        match &place.0 {
            Kind::Standard => Ok(false),
            Kind::Path(path) => {
                let (files, path) = (self.files.clone(), path.clone());
                self.blocking(place, move || local::or_missing(local::is_directory(&*files, &path))).await
            }
            #[cfg(feature = "clouds")]
            Kind::Web(_) => Ok(false),
            #[cfg(feature = "clouds")]
            Kind::Cloud(location) => location.open(&self.buckets, place).is_folder().await,
        }
    }

    /// Returns the file that a manual backup to `place` becomes: that place, or in a folder a new one that is named after
    /// `unix_millis`. Fails as [`Places::is_folder`] does.
    pub async fn file_for(&self, place: &Place, unix_millis: u64) -> Result<Place, PlaceError> {
        let is_folder = match &place.0 {
            #[cfg(feature = "clouds")]
            Kind::Cloud(location) => location.open(&self.buckets, place).is_existing_folder().await?,
            // A missing directory may be a mount that went away, so it is not created.
            Kind::Path(path) if path.as_os_str().as_encoded_bytes().ends_with(b"/") => {
                self.check_exists(place).await?;
                true
            }
            _ => self.is_folder(place).await?,
        };
        Ok(if is_folder {
            place.join(&name::manual(unix_millis, place.is_encrypted()))
        } else {
            place.clone()
        })
    }

    /// Fails if a directory is missing. A write must not create it: it may be a mount that went away.
    pub(crate) async fn check_exists(&self, folder: &Place) -> Result<(), PlaceError> {
        let Kind::Path(path) = &folder.0 else { return Ok(()) };
        let (files, path) = (self.files.clone(), path.clone());
        self.blocking(folder, move || local::is_directory(&*files, &path).map(drop)).await
    }

    /// Removes the files of a folder from the last name to the first, so that a failure leaves the first ones. Then it
    /// removes the directory, unless that has subfolders. A missing directory is no error.
    ///
    /// An object store takes one request for each file, so that a large folder takes minutes.
    pub async fn remove_folder(&self, folder: &Place) -> Result<(), PlaceError> {
        match &folder.0 {
            Kind::Path(path) => {
                let (files, path) = (self.files.clone(), path.clone());
                self.blocking(folder, move || local::or_missing(local::remove_folder(&*files, &path))).await
            }
            #[cfg(feature = "clouds")]
            Kind::Cloud(location) => location.open(&self.buckets, folder).remove_folder().await,
            _ => Err(folder.error(Remedy::Change, "nothing can be removed here")),
        }
    }
}
