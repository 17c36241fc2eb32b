//! The rows of the comparison.

/// A workload that is measured on every product that supports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(super) enum PeerRow {
    /// Reads only
    YcsbC,
    /// 95% reads and 5% updates
    YcsbB,
    /// 50% reads and 50% updates
    YcsbA,
    /// 95% scans of 1 to 100 documents and 5% inserts
    YcsbE,
    /// Increments of one document
    Counter,
    /// Inserts with one secondary index
    Insert,
    /// The same inserts on one connection
    InsertSingle,
    /// Linearizable reads from the leader on one connection
    GetSingle,
    /// Reads from the leader without a leadership check on one connection
    GetSession,
    /// Linearizable reads from a leader with a lease on one connection
    GetLease,
    /// A JavaScript function that returns a constant
    FunctionConstant,
    /// A JavaScript function that reads one row with supabase-js
    FunctionRead,
    /// Full-text search
    Text,
    /// The first execution of each full-text query
    TextCold,
    /// Approximate nearest-neighbor search
    Vector,
}

/// Rows that share their servers and data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RowGroup {
    Documents,
    Functions,
    Text,
    Vector,
}

impl PeerRow {
    pub(super) fn group(self) -> RowGroup {
        match self {
            Self::YcsbA
            | Self::YcsbB
            | Self::YcsbC
            | Self::YcsbE
            | Self::Counter
            | Self::Insert
            | Self::InsertSingle
            | Self::GetSingle
            | Self::GetSession
            | Self::GetLease => RowGroup::Documents,
            Self::FunctionConstant | Self::FunctionRead => RowGroup::Functions,
            Self::Text | Self::TextCold => RowGroup::Text,
            Self::Vector => RowGroup::Vector,
        }
    }

    pub(super) fn label(self) -> &'static str {
        match self {
            Self::YcsbA => "YCSB A, 50% updates",
            Self::YcsbB => "YCSB B, 5% updates",
            Self::YcsbC => "YCSB C, reads",
            Self::YcsbE => "YCSB E, scans",
            Self::Counter => "one hot counter",
            Self::Insert | Self::InsertSingle => "insert with a secondary index",
            Self::GetSingle => "get by ID, linearizable",
            Self::GetSession => "get by ID, no leadership check",
            Self::GetLease => "get by ID, linearizable with leases",
            Self::FunctionConstant => "function that returns a constant",
            Self::FunctionRead => "function that reads a row with supabase-js",
            Self::Text => "full-text top 10",
            Self::TextCold => "full-text top 10, cold cache",
            Self::Vector => "vector top 10",
        }
    }

    pub(super) fn connections(self) -> u32 {
        match self {
            Self::YcsbA
            | Self::YcsbB
            | Self::YcsbC
            | Self::YcsbE
            | Self::Counter
            | Self::Insert => 64,
            Self::FunctionConstant | Self::FunctionRead => 16,
            Self::InsertSingle
            | Self::GetSingle
            | Self::GetSession
            | Self::GetLease
            | Self::Text
            | Self::TextCold
            | Self::Vector => 1,
        }
    }

    /// Function calls and searches count as reads.
    pub(super) fn reads_percent(self) -> u8 {
        match self {
            Self::Counter | Self::Insert | Self::InsertSingle => 0,
            Self::YcsbA => 50,
            Self::YcsbB | Self::YcsbE => 95,
            _ => 100,
        }
    }

    /// The ratio to the fastest peer that AeroDB aims for. Missing it does not fail the run.
    pub(super) fn target_ratio(self) -> Option<f64> {
        match self {
            Self::Insert | Self::Vector => Some(1.5),
            Self::InsertSingle | Self::Text => Some(1.0),
            Self::GetSession | Self::GetLease => Some(0.8),
            Self::FunctionRead | Self::TextCold => Some(0.7),
            Self::FunctionConstant => Some(0.1),
            _ => None,
        }
    }
}
