//! What SQLite and PostgreSQL have in common. Queries are written once, with parameters `?1`, `?2` and so on.

use std::str::FromStr;

use qb_model::{Digest, Name, PublicKey, SiteId};

use super::StoreError;

/// A parameter or a column. Both databases store truth values as 0 and 1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Value {
    Null,
    Int(i64),
    Text(String),
    Blob(Vec<u8>),
}

macro_rules! conversions {
    ($($kind:ty: $value:ident => $result:expr;)*) => {
        $(impl From<$kind> for Value {
            fn from($value: $kind) -> Self {
                $result
            }
        })*
    };
}

conversions! {
    // The databases' numbers have a sign; ours end at 2^53.
    u64: number => Self::Int(i64::try_from(number).unwrap_or(i64::MAX));
    usize: number => Self::from(number as u64);
    bool: truth => Self::Int(truth.into());
    &str: text => Self::Text(text.to_owned());
    String: text => Self::Text(text);
    &Name: name => Self::Text(name.to_string());
    &Vec<u8>: bytes => Self::Blob(bytes.clone());
    [u8; 32]: bytes => Self::Blob(bytes.to_vec());
    Digest: digest => Self::from(digest.0);
    SiteId: site => Self::from(site.0);
    PublicKey: key => Self::from(key.0);
}

impl<T: Into<Self>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

/// The parameters of a query.
macro_rules! values {
    ($($value:expr),* $(,)?) => { &[$($crate::store::sql::Value::from($value)),*] };
}
pub(super) use values;

/// A row. Each method fails with [`StoreError::Damaged`] if the column holds something else.
#[derive(Debug)]
pub(super) struct Row(pub(super) Vec<Value>);

pub(super) fn damaged(column: usize, wanted: &str) -> StoreError {
    StoreError::Damaged(format!("column {column} has the wrong type: expected {wanted}"))
}

impl Row {
    pub(super) fn number(&self, at: usize) -> Result<u64, StoreError> {
        match self.0.get(at) {
            Some(Value::Int(number)) => Ok(u64::try_from(*number).unwrap_or_default()),
            _ => Err(damaged(at, "number")),
        }
    }

    /// A text, as whatever it is parsed into.
    pub(super) fn text<T: FromStr>(&self, at: usize) -> Result<T, StoreError> {
        match self.0.get(at) {
            Some(Value::Text(text)) => text.parse().map_err(|_| damaged(at, "valid text")),
            _ => Err(damaged(at, "text")),
        }
    }

    pub(super) fn bytes(&self, at: usize) -> Result<Vec<u8>, StoreError> {
        match self.0.get(at) {
            Some(Value::Blob(bytes)) => Ok(bytes.clone()),
            _ => Err(damaged(at, "string of bytes")),
        }
    }

    /// A key or a digest.
    pub(super) fn id(&self, at: usize) -> Result<[u8; 32], StoreError> {
        self.bytes(at)?.try_into().map_err(|_| damaged(at, "string of 32 bytes"))
    }

    pub(super) fn site(&self, at: usize) -> Result<SiteId, StoreError> {
        Ok(SiteId(Digest(self.id(at)?)))
    }

    /// A column that may be null, read by one of the other methods.
    pub(super) fn optional<T>(
        &self,
        at: usize,
        read: impl FnOnce(&Self, usize) -> Result<T, StoreError>,
    ) -> Result<Option<T>, StoreError> {
        (self.0.get(at) != Some(&Value::Null)).then(|| read(self, at)).transpose()
    }
}

/// A connection. Its methods block.
pub(super) trait Connection {
    /// Runs a statement, and returns the number of rows that it changed.
    fn execute(&mut self, sql: &str, values: &[Value]) -> Result<u64, StoreError>;

    /// Runs a statement that returns rows.
    fn query(&mut self, sql: &str, values: &[Value]) -> Result<Vec<Row>, StoreError>;

    /// Runs several statements without parameters.
    fn script(&mut self, sql: &str) -> Result<(), StoreError>;

    /// Waits until no other transaction that called this is running. SQLite has one writer anyway.
    fn exclusive(&mut self) -> Result<(), StoreError>;

    /// Whether an instance of release 0.3 or earlier is using the database. SQLite has no other instance.
    fn has_older_instances(&mut self) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// Checks that the database answers, and is not a read-only server.
    fn ping(&mut self) -> Result<(), StoreError> {
        self.query("SELECT 1", &[]).map(drop)
    }
}

/// A connection of either kind.
pub(super) type Db<'a> = dyn Connection + 'a;

impl Db<'_> {
    /// The first row of a query.
    pub(super) fn first(&mut self, sql: &str, values: &[Value]) -> Result<Option<Row>, StoreError> {
        Ok(self.query(sql, values)?.into_iter().next())
    }

    /// The result of a query for one number.
    pub(super) fn count(&mut self, sql: &str, values: &[Value]) -> Result<u64, StoreError> {
        self.first(sql, values)?.ok_or_else(|| damaged(0, "number"))?.number(0)
    }

    /// All rows of a query, each as `read` makes it.
    pub(super) fn all<T>(
        &mut self,
        sql: &str,
        values: &[Value],
        read: impl Fn(&Row) -> Result<T, StoreError>,
    ) -> Result<Vec<T>, StoreError> {
        self.query(sql, values)?.iter().map(read).collect()
    }

    /// Runs `work` between the statement `begin` and a commit; after an error, nothing is changed.
    pub(super) fn transaction<T>(
        &mut self,
        begin: &str,
        work: impl FnOnce(&mut Self) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        self.script(begin)?;
        let result = work(self).and_then(|value| self.script("COMMIT").map(|()| value));
        if result.is_err() {
            // This fails if the database has ended the transaction by itself.
            let _ = self.script("ROLLBACK");
        }
        result
    }
}
