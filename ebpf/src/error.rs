//! What can go wrong between userspace and the kernel's BPF subsystem.

use std::path::PathBuf;

use aya::programs::ProgramError;

use crate::datapath::mode::Cause;
use crate::datapath::occupant::Occupant;

/// An operation on the data plane that failed, and on what.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The pin directory is not on a BPF filesystem.
    #[error("{} is not on a BPF filesystem; mount one (mount -t bpf bpf {})", .0.display(), .0.display())]
    NotBpffs(PathBuf),
    /// The pin directory cannot be made or read.
    #[error("cannot use the pin directory {}", path.display())]
    PinDirectory {
        /// The directory.
        path: PathBuf,
        /// Why not.
        #[source]
        source: std::io::Error,
    },
    /// The deadlines that this process writes would be off by so much in the kernel.
    #[error(
        "this process is in a time namespace whose boot clock is {ahead_s} s ahead of the kernel's: \
         the fence would be off by as much"
    )]
    OwnBootClock {
        /// By how many seconds; negative if it is behind.
        ahead_s: i64,
    },
    /// The object does not load: a kernel that is too old, or a missing capability.
    #[error(
        "cannot load the eBPF object (needs CAP_BPF and CAP_NET_ADMIN; Linux 5.10 also needs \
         LimitMEMLOCK=infinity in the unit of the container runtime)"
    )]
    Load(#[source] Box<aya::EbpfError>),
    /// The kernel's verifier refuses a program; [`Error::verifier_log`] says why.
    #[error("the kernel's verifier refuses the program {name}")]
    Refused {
        /// The program.
        name: &'static str,
        /// What the verifier said: hundreds of lines.
        log: String,
        /// The call's result.
        #[source]
        source: std::io::Error,
    },
    /// A program cannot be loaded for another reason.
    #[error("cannot load the program {name}")]
    Program {
        /// The program.
        name: &'static str,
        /// Why not.
        #[source]
        source: Box<ProgramError>,
    },
    /// A program cannot be attached.
    #[error("cannot attach {name} to {interface}")]
    Attach {
        /// The program.
        name: &'static str,
        /// The interface.
        interface: String,
        /// Why not.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// Native XDP is demanded on an interface that does not carry it.
    #[error("{interface} cannot have native XDP: {cause}")]
    Unfit {
        /// The interface.
        interface: String,
        /// Why not.
        cause: Cause,
    },
    /// Another XDP program has the interface, in whatever mode; the kernel lets none join it.
    #[error("{interface} has another XDP program ({occupant}), which stays")]
    Occupied {
        /// The interface.
        interface: String,
        /// The program.
        occupant: Occupant,
    },
    /// A link cannot be pinned, so it would not outlive the process.
    #[error("cannot pin {}", path.display())]
    Pin {
        /// The pin.
        path: PathBuf,
        /// Why not.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// A map refuses an operation.
    #[error("cannot {operation} the map {map}")]
    Map {
        /// What was tried.
        operation: &'static str,
        /// The map.
        map: &'static str,
        /// Why not.
        #[source]
        source: aya::maps::MapError,
    },
    /// There is no room for some entries; all others are written.
    #[error(
        "{entries} entries of the wanted state are lacking in the kernel; all others are written"
    )]
    Lacking {
        /// How many.
        entries: usize,
        /// Why the first one is.
        #[source]
        source: Box<Error>,
    },
    /// The object lacks a part this loader names: they were built apart.
    #[error("the eBPF object has no {0}")]
    Missing(&'static str),
    /// More distinct backends than a slot can name.
    #[error("more than {limit} distinct backends; the rest is not carried")]
    TooManyBackends {
        /// The most there can be.
        limit: u32,
    },
}

impl Error {
    /// The refusal of a program.
    pub(crate) fn program(name: &'static str, source: ProgramError) -> Self {
        match source {
            ProgramError::LoadError { io_error, verifier_log } => {
                Self::Refused { name, log: verifier_log.to_string(), source: io_error }
            }
            other => Self::Program { name, source: Box::new(other) },
        }
    }

    /// Whether a table has no room.
    pub fn is_full(&self) -> bool {
        match self {
            Self::Lacking { source, .. } => return source.is_full(),
            Self::TooManyBackends { .. } => return true,
            _ => {}
        }
        let mut cause = std::error::Error::source(self);
        while let Some(error) = cause {
            let io = error.downcast_ref::<std::io::Error>().and_then(std::io::Error::raw_os_error);
            // Hash maps say E2BIG, tries ENOSPC.
            if matches!(io, Some(libc::ENOSPC | libc::E2BIG)) {
                return true;
            }
            cause = error.source();
        }
        false
    }

    /// Whether all was done but for what there is no room for. Then the node answers for no VIP that
    /// it does not hold, and only some Services are not served as they should be.
    pub const fn is_partial(&self) -> bool {
        matches!(self, Self::Lacking { .. })
    }

    /// What the kernel's verifier said, if it refused a program.
    pub fn verifier_log(&self) -> Option<&str> {
        match self {
            Self::Refused { log, .. } if !log.is_empty() => Some(log),
            _ => None,
        }
    }

    /// The error with its causes, in one line.
    pub fn chain(&self) -> String {
        let mut text = self.to_string();
        let mut cause = std::error::Error::source(self);
        while let Some(error) = cause {
            text.push_str(": ");
            text.push_str(&error.to_string());
            cause = error.source();
        }
        text
    }
}
