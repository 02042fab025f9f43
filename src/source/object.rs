//! The typed objects of a file, with their positions for later problems.
//!
//! `document` creates them, and `assemble` combines them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::tree::Position;
use crate::observed::{
    Advertisement, CiliumIpam, Endpoint, Exclusions, Node, OtherBalancer, Pool, Reported, Service,
    ServiceName,
};
pub use crate::observed::{Kind, ObjectKey};
use crate::problem::{Level, Location, Problem, Reason};

/// An object, typed.
#[derive(Clone, Debug, PartialEq)]
pub enum Object {
    Pool {
        pool: Box<Pool>,
        /// The position of each range.
        positions: Vec<Position>,
    },
    Advertisement(Box<Advertisement>),
    Service(Arc<Service>),
    Endpoints {
        service: ServiceName,
        endpoints: Arc<[Endpoint]>,
    },
    Node(Box<Node>),
    Namespace {
        name: String,
        labels: BTreeMap<String, String>,
    },
    Exclusions(Exclusions),
    Route(Box<crate::observed::Route>),
    OtherBalancer(Box<OtherBalancer>),
    /// What it does for Services, and to which of them it gives addresses.
    Cilium(Box<OtherBalancer>, CiliumIpam),
}

impl Object {
    /// The object without what its status says of a Service's addresses.
    pub fn without_report(mut self) -> Self {
        if let Self::Service(service) = &mut self {
            Arc::make_mut(service).reported = Reported::default();
        }
        self
    }
}

/// An object and its position in its file.
#[derive(Clone, Debug, PartialEq)]
pub struct LocatedObject {
    pub key: ObjectKey,
    pub position: Position,
    pub object: Object,
}

impl LocatedObject {
    /// A problem with this object in that file.
    pub fn problem(
        &self,
        level: Level,
        file: &str,
        position: Position,
        reason: Reason,
        message: String,
    ) -> Problem {
        Problem {
            level,
            object: Some(self.key.clone().into()),
            location: Some(location(file, position)),
            reason,
            message,
        }
    }
}

/// A position in a file.
pub fn location(file: &str, position: Position) -> Location {
    Location { file: file.to_owned(), line: position.line, column: position.column }
}
