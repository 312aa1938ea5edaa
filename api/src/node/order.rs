//! The order of a list: by one of its fields, in one of two directions.

pub use raftmq_store::table::Direction;

/// A field by which a list can be sorted. The default is the order in which the replicated table has the rows.
pub trait OrderField: Copy + Default + PartialEq + 'static {
    /// All fields, with their names in the HTTP API.
    const NAMED: &'static [(&'static str, Self)];
}

/// The order of a list.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Order<F> {
    /// The sort field.
    pub field: F,
    /// The sort direction. Rows with equal values keep the order of the table.
    pub direction: Direction,
}

impl<F: OrderField> Order<F> {
    /// Reads `mqueue_len` or `-mqueue_len`. `None`: there is no such field.
    pub fn parse(text: &str) -> Option<Self> {
        let (direction, name) = match text.strip_prefix('-') {
            Some(name) => (Direction::Descending, name),
            None => (Direction::Ascending, text),
        };
        let (_, field) = F::NAMED.iter().find(|(known, _)| *known == name)?;
        Some(Self {
            field: *field,
            direction,
        })
    }

    /// The inverse of [`parse`](Self::parse).
    pub fn name(self) -> String {
        let sign = match self.direction {
            Direction::Ascending => "",
            Direction::Descending => "-",
        };
        let named = F::NAMED.iter().find(|(_, field)| *field == self.field);
        format!("{sign}{}", named.map_or("", |(name, _)| name))
    }

    /// The direction in which the table has the rows in this order; `None` if it has them in neither.
    pub fn in_table(self) -> Option<Direction> {
        (self.field == F::default()).then_some(self.direction)
    }

    /// Whether it is the order of the replicated table.
    pub fn is_of_table(self) -> bool {
        self == Self::default()
    }
}
