//! What keeps the links of attached programs (edge): pins, so that programs stay attached when the
//! process ends, or the process itself, where there is no BPF filesystem to pin to.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use aya::programs::links::FdLink;

use crate::pins::{self, unpin};
use crate::{Error, link};

/// Links by their pins' paths.
pub(super) enum Attachments {
    /// Each is pinned.
    Pinned,
    /// Nothing can be pinned: these are attached as long as this process lives.
    Held(BTreeMap<PathBuf, FdLink>),
}

impl Attachments {
    /// Keeps a new link.
    pub(super) fn add<E>(&mut self, link: Result<FdLink, E>, pin: PathBuf) -> Result<(), Error>
    where
        E: std::error::Error + Send + Sync + 'static,
    {
        let failed = |source: Box<dyn std::error::Error + Send + Sync>| Error::Pin {
            path: pin.clone(),
            source,
        };
        let link = link.map_err(|error| failed(error.into()))?;
        match self {
            Self::Pinned => link.pin(&pin).map(drop).map_err(|error| failed(error.into())),
            Self::Held(links) => {
                links.insert(pin, link);
                Ok(())
            }
        }
    }

    /// Keeps a link at `pin` that was found pinned at `found`.
    pub(super) fn adopt<E>(
        &mut self,
        link: Result<FdLink, E>,
        found: &Path,
        pin: PathBuf,
    ) -> Result<(), Error>
    where
        E: std::error::Error + Send + Sync + 'static,
    {
        if found == pin {
            // The pin keeps the link; ours may go.
            return Ok(());
        }
        self.add(link, pin)?;
        unpin(found);
        Ok(())
    }

    /// Detaches a link at once, if there is one.
    pub(super) fn release(&mut self, pin: &Path) {
        match self {
            Self::Pinned => {
                link::detach(pin);
                unpin(pin);
            }
            Self::Held(_) => self.release_held(pin),
        }
    }

    /// Detaches a link, and those of its name that versions with other formats have pinned.
    pub(super) fn release_all(&mut self, pin: &Path) {
        self.release_held(pin);
        pins::of_all_formats(pin).iter().for_each(|pin| self.release(pin));
    }

    /// Detaches a link that only this process keeps, if there is one: no pin shows it, and its
    /// interface may have been replaced by another of the same name.
    pub(super) fn release_held(&mut self, pin: &Path) {
        if let Self::Held(links) = self {
            drop(links.remove(pin));
        }
    }
}

/// The refusal of an attachment as an error.
pub(super) fn failed<E>(name: &'static str, interface: &str) -> impl Fn(E) -> Error
where
    E: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    move |source| Error::Attach { name, interface: interface.to_owned(), source: source.into() }
}
