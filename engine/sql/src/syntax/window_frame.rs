//! The frame of a window: the rows around the current one that a function reads.

/// A frame without its offsets, which are expressions.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct WindowFrame {
    pub(crate) unit: FrameUnit,
    pub(crate) start: FrameBound,
    pub(crate) end: FrameBound,
    pub(crate) exclusion: FrameExclusion,
}

impl WindowFrame {
    /// The frame of a window without a frame clause.
    pub(crate) const DEFAULT: Self = Self {
        unit: FrameUnit::Range,
        start: FrameBound::UnboundedPreceding,
        end: FrameBound::CurrentRow,
        exclusion: FrameExclusion::NoOthers,
    };
}

/// What an offset measures.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum FrameUnit {
    Rows,
    /// The difference of the sort key.
    Range,
    /// Groups of peers, which are rows with equal sort keys.
    Groups,
}

/// The variants are in the order of the rows that they refer to.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(crate) enum FrameBound {
    UnboundedPreceding,
    Preceding,
    CurrentRow,
    Following,
    UnboundedFollowing,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum FrameExclusion {
    NoOthers,
    CurrentRow,
    /// The current row and its peers.
    Group,
    /// Only its peers.
    Ties,
}
