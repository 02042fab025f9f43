//! The named reasons for which a speaker waits for other speakers before it holds any VIP.

use crate::reason::reasons;

/// Why a speaker waits, and for whom.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The named reason.
    pub reason: WaitReason,
    /// The same in words, with the names of the nodes.
    pub message: String,
}

reasons! {
    /// Why a speaker holds and announces nothing because of other speakers.
    pub enum WaitReason {
        /// Speakers that elect in another way (--election) may still announce VIPs.
        OtherBackEnd = "other_back_end"
            => "Give all speakers the same --election. This one goes on once the others have ended.",
        /// Nobody knows yet whether speakers that elect in another way announce VIPs.
        BackEndUnchecked = "back_end_unchecked"
            => "Check that the speaker reaches the API server and may read Leases.",
        /// A speaker on another machine has this node's name.
        DuplicateName = "duplicate_name"
            => "Give each speaker its own --node-name.",
    }
}
