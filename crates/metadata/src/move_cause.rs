//! Why the balancer moves a partition.

/// Why the balancer moves a replica or a leadership. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveCause {
    /// An operator wants the broker empty.
    Drain = 1,
    /// The broker has been fenced for a long time.
    Dead = 2,
    /// The broker's disk is filling up.
    Disk = 3,
    /// A new or returned broker receives its share.
    Fill = 4,
    /// Two replicas share a rack although another rack has none.
    Rack = 5,
    /// The broker leads much more traffic than others.
    Traffic = 6,
}

impl MoveCause {
    /// Its name in logs and reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Drain => "drain",
            Self::Dead => "dead",
            Self::Disk => "disk",
            Self::Fill => "fill",
            Self::Rack => "rack",
            Self::Traffic => "traffic",
        }
    }

    pub(crate) fn from_code(code: i32) -> Option<Self> {
        let all = [Self::Drain, Self::Dead, Self::Disk, Self::Fill, Self::Rack, Self::Traffic];
        all.into_iter().find(|cause| *cause as i32 == code)
    }
}
