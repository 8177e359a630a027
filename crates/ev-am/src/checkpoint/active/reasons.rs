//! Why there are no checkpoints, and why a session has ended. The report shows these words.

/// Why no session may begin or continue.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// The only one that is no fault.
    #[error("the VM is not at level 3, and does not move")]
    NotAsked,
    #[error("it is being prepared")]
    Preparing,
    #[error("a measurement of Level 3 must end first")]
    Measuring,
    #[error("{0}")]
    DeviceChange(String),
    #[error("the guest does not run")]
    GuestNotRunning,
    #[error("the VM has no disk, so that nothing tells the standby from one that was lost")]
    NoDisk,
    #[error("disk {0} is not in step on both hosts")]
    OutOfStep(usize),
    #[error("the record does not count on the partner's replicas yet")]
    PartnerNotGood,
    #[error("the partner's AM is not heard")]
    PartnerSilent,
}

/// Why a session has ended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum End {
    #[error(transparent)]
    Obstacle(Obstacle),
    /// In the standby's words.
    #[error("{0}")]
    Refused(String),
    /// An error of this host.
    #[error("{0}")]
    Failed(String),
    #[error("a disk is not in service")]
    DiskOutOfService,
    #[error("a disk's link was lost")]
    DiskLinkLost,
    #[error("the link was lost")]
    LaneLost,
    #[error("the lane was replaced")]
    LaneReplaced,
    #[error("the memory stream broke: {0}")]
    MemoryStreamBroke(String),
    #[error("the memory stream was replaced")]
    MemoryStreamReplaced,
    #[error("what was captured could not be sent")]
    NotSent,
    #[error("a check found a change in the guest's memory that no checkpoint had carried")]
    MissedChange,
    #[error("the standby's disks did not catch up")]
    NotCaughtUp,
    #[error("the new host did not answer in time")]
    NewHostSilent,
    #[error("the standby was silent, or a host took too long to prepare")]
    NotOpened,
    #[error("the standby was silent, or the pool counts on it no more")]
    StandbySilent,
}
