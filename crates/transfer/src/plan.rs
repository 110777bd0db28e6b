//! From what a source has to what is copied, left out or refused.

use crate::{Access, Kind, PlanRow, Transfer, TransferOutcome};

/// What a source has of one kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part {
    /// So many.
    Read(usize),
    /// The transfer does not count them.
    Uncounted,
    /// The source does not give them out, for this reason.
    Unreadable(String),
}

/// A source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterState {
    parts: Vec<(Kind, Part)>,
    access: Access,
    /// A range of addresses in its ACLs, and whether it matches ranges.
    pub range: Option<(String, bool)>,
    /// The highest replication factor of its topics.
    pub replicas: usize,
}

/// The cluster that gets the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Target {
    /// `None` if its settings are not known.
    pub access: Option<Access>,
    /// Whether the operator accepts that it is more open than the source.
    pub may_be_open: bool,
    /// Whether it matches ranges of addresses in ACLs.
    pub matches_ranges: bool,
    /// The most replicas that a topic gets there.
    pub replicas: usize,
}

/// What a transfer does.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    rows: Vec<PlanRow>,
}

impl ClusterState {
    /// `read` answers for each kind.
    pub fn new(access: Access, mut read: impl FnMut(Kind) -> Part) -> Self {
        Self {
            parts: Kind::ALL.iter().map(|kind| (*kind, read(*kind))).collect(),
            access,
            range: None,
            replicas: 0,
        }
    }
}

/// The plan for the kinds as a whole. The caller adds what it has found about single topics, settings and groups.
pub fn plan(transfer: Transfer, source: &ClusterState, target: &Target) -> Plan {
    let mut plan = Plan::default();
    for (kind, part) in &source.parts {
        let what = match part {
            Part::Read(0) => continue,
            Part::Read(count) => format!("{} ({count})", kind.name()),
            Part::Uncounted if transfer.carries(*kind).is_ok() => kind.name().to_owned(),
            Part::Uncounted | Part::Unreadable(_) => format!("any {}", kind.name()),
        };
        match (transfer.carries(*kind), part) {
            (Err(why), _) => plan.leave_out(*kind, format!("{what}: {why}")),
            (_, Part::Unreadable(why)) => plan.leave_out(*kind, format!("{what}: {why}")),
            (Ok(how), _) => {
                plan.add(*kind, TransferOutcome::Copied, format!("{what} {how}").trim_end().to_owned())
            }
        }
    }
    plan.check_access(transfer, source, target);
    if target.replicas < source.replicas {
        plan.leave_out(
            Kind::Topics,
            format!("replicas: topics had up to {}, and get at most {}", source.replicas, target.replicas),
        );
    }
    plan
}

impl Plan {
    /// Names something that does not reach the target.
    pub fn leave_out(&mut self, kind: Kind, what: impl Into<String>) {
        self.add(kind, TransferOutcome::LeftOut, what.into());
    }

    /// Names something that prevents the transfer.
    pub fn refuse(&mut self, kind: Kind, what: impl Into<String>) {
        self.add(kind, TransferOutcome::Refused, what.into());
    }

    /// Answers for the ACLs of groups, which every transfer copies but not every target matches. `denied` is a group that
    /// one of them denies, and `ignored` says why the target would let its members in.
    pub fn check_groups(&mut self, transfer: Transfer, denied: &str, ignored: &str, may_be_open: bool) {
        let what = format!("an ACL denies {denied}, but {ignored}");
        match transfer {
            // The source has matched no group either.
            Transfer::Import => self.leave_out(Kind::Acls, what),
            Transfer::Export => {
                self.refuse(Kind::Acls, format!("{what}; replace it by ACLs for the members"))
            }
            Transfer::Mirror | Transfer::Restore if may_be_open => self.leave_out(Kind::Acls, what),
            Transfer::Mirror | Transfer::Restore => {
                self.refuse(Kind::Acls, format!("{what}, or give --open-to-everybody"))
            }
        }
    }

    /// Adds the rows of `other`.
    pub fn append(&mut self, other: Self) {
        self.rows.extend(other.rows);
    }

    pub fn phrases(&self, verdict: TransferOutcome) -> Vec<String> {
        self.rows.iter().filter(|it| it.verdict == verdict).map(|it| it.what.clone()).collect()
    }

    /// All rows, in the order of the verdicts.
    pub fn rows(&self) -> Vec<PlanRow> {
        let mut rows = self.rows.clone();
        rows.sort_by_key(|it| it.verdict);
        rows
    }

    fn add(&mut self, kind: Kind, verdict: TransferOutcome, what: String) {
        self.rows.push(PlanRow { kind: kind.name().to_owned(), verdict, what });
    }

    fn check_access(&mut self, transfer: Transfer, source: &ClusterState, target: &Target) {
        if let Some((range, _)) = source.range.as_ref().filter(|it| it.1 != target.matches_ranges) {
            self.refuse(Kind::Acls, format!("an ACL names the range {range}, which only one of the two clusters matches; replace it by single addresses, or choose a release that treats it as the source does"));
        }
        let why = match target.access {
            access if access.unwrap_or(Access::Open) >= source.access => return,
            None => {
                return self.leave_out(
                    Kind::Acls,
                    "the authorizer: the target enforces the ACLs only if its settings have authorizer.class.name",
                );
            }
            Some(Access::Open) => "this cluster has no authorizer; set authorizer.class.name on every node",
            Some(_) => "allow.everyone.if.no.acl.found is true here; set it to false",
        };
        let flag = if matches!(transfer, Transfer::Mirror | Transfer::Restore) {
            ", or give --open-to-everybody"
        } else {
            ""
        };
        match target.may_be_open {
            true => self.leave_out(Kind::Acls, format!("the protection of topics: {why}")),
            false => self.refuse(Kind::Acls, format!("the source has enforced ACLs, but {why}{flag}")),
        }
    }
}
