//! Tables without borders. On a terminal, columns are shortened to fit its width; in a pipe, they are not. A cause
//! is never shortened: one that does not fit its column is printed below its row.

use console::{measure_text_width, truncate_str};

use crate::text::clean;

use super::paint::{Paint, Tone};

/// A column.
#[derive(Debug, Clone, Copy)]
pub struct Column {
    /// The header in upper case.
    pub head: &'static str,
    /// Whether cells are aligned to the right, as for numbers.
    pub right: bool,
    /// The priority: columns with lower numbers are shortened first, and 9 is never shortened.
    pub keep: u8,
    /// Whether cells are printed whole, as in the columns of [`CAUSES`].
    whole: bool,
}

impl Column {
    /// A column of text that is never shortened.
    pub const fn new(head: &'static str) -> Self {
        Self { head, right: false, keep: 9, whole: false }
    }
    /// A column of text that may be shortened; lower numbers go first.
    pub const fn cut(head: &'static str, keep: u8) -> Self {
        Self { head, right: false, keep, whole: false }
    }
    /// A column that may be narrowed, and whose longer cells are then printed below their row.
    pub const fn whole(head: &'static str, keep: u8) -> Self {
        Self { head, right: false, keep, whole: true }
    }
    /// A column of numbers.
    pub const fn number(head: &'static str, keep: u8) -> Self {
        Self { head, right: true, keep, whole: false }
    }
}

/// A cell: a text, coloured if it is a state.
#[derive(Debug, Clone, Default)]
pub struct Cell {
    text: String,
    tone: Option<Tone>,
}

impl<T: Into<String>> From<T> for Cell {
    fn from(text: T) -> Self {
        Self { text: clean(&text.into()), tone: None }
    }
}

impl Cell {
    /// A state with its symbol.
    pub fn state(tone: Tone, word: &str, paint: &Paint) -> Self {
        Self { text: format!("{} {}", paint.mark(tone), clean(word)), tone: Some(tone) }
    }

    /// The text without the symbol of a state.
    fn word(&self) -> &str {
        self.tone.and(self.text.split_once(' ')).map_or(&self.text, |(_, word)| word)
    }
}

/// A field of CSV as in RFC 4180. A text that a spreadsheet would run as a formula gets an apostrophe, since machines
/// choose some of these texts.
fn csv_field(text: &str) -> String {
    let guard = if text.trim_start().starts_with(['=', '+', '-', '@']) { "'" } else { "" };
    match text.contains([',', ';', '"']) {
        true => format!("\"{guard}{}\"", text.replace('"', "\"\"")),
        false => format!("{guard}{text}"),
    }
}

/// The narrowest width of a shortened column. Below that it is left out.
const NARROWEST: usize = 10;
/// The head of the column that says why something waits, and the width that it keeps while other columns can go.
const REASON: (&str, usize) = ("WHY", 24);
/// The heads of the columns that hold a cause in every table.
const CAUSES: [&str; 5] = ["WHY", "CAUSE", "NOW", "OUTCOME", "VERDICT"];

/// A table.
#[derive(Debug, Default)]
pub struct Table {
    columns: Vec<Column>,
    rows: Vec<Vec<Cell>>,
}

impl Table {
    /// An empty table.
    pub fn new(columns: impl Into<Vec<Column>>) -> Self {
        Self { columns: columns.into(), rows: Vec::new() }
    }

    /// Adds a row; it has as many cells as there are columns.
    pub fn row(&mut self, cells: impl Into<Vec<Cell>>) {
        self.rows.push(cells.into());
    }

    /// Number of rows.
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Whether there is no row.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Adds the rows of one site's table, with the site's name as the first column.
    pub fn append_site(&mut self, site: &str, table: Self) {
        self.columns = [Column::new("SITE")].into_iter().chain(table.columns).collect();
        for mut row in table.rows {
            row.insert(0, site.into());
            self.rows.push(row);
        }
    }

    /// A copy in which `change` was applied to the text of each cell, except in the column `WHAT`, which quotes records.
    pub(super) fn map_text(&self, change: impl Fn(&str) -> String) -> Self {
        let cell = |(cell, column): (&Cell, &Column)| match column.head {
            "WHAT" => cell.clone(),
            _ => Cell { text: change(&cell.text), tone: cell.tone },
        };
        let rows = self.rows.iter().map(|row| row.iter().zip(&self.columns).map(cell).collect()).collect();
        Self { columns: self.columns.clone(), rows }
    }

    /// Marks healthy states as last known.
    pub(super) fn mark_stale(&mut self, paint: &Paint) {
        for cell in self.rows.iter_mut().flatten().filter(|cell| cell.tone == Some(Tone::Good)) {
            *cell = Cell::state(Tone::Unknown, &format!("{} (last known)", cell.word()), paint);
        }
    }

    /// The table as CSV, with all columns and without symbols.
    pub fn to_csv(&self, heads: bool) -> String {
        let head = heads.then(|| Vec::from_iter(self.columns.iter().map(|column| Cell::from(column.head))));
        let line =
            |row: &Vec<Cell>| Vec::from_iter(row.iter().map(|cell| csv_field(cell.word()))).join(",") + "\n";
        head.iter().chain(&self.rows).map(line).collect()
    }

    /// The table as text. Columns that are empty in every row are left out.
    pub fn render(&self, paint: &Paint, heads: bool, width: Option<usize>) -> String {
        let widths = self.widths(heads, width);
        let mut out = String::new();
        if heads {
            let head: Vec<Cell> = self.columns.iter().map(|c| Cell::from(c.head)).collect();
            self.line(&mut out, &head, &widths, paint);
        }
        for row in &self.rows {
            let (mut row, mut below) = (row.clone(), Vec::new());
            for ((cell, room), column) in row.iter_mut().zip(&widths).zip(&self.columns) {
                if (column.whole || CAUSES.contains(&column.head)) && measure_text_width(&cell.text) > *room {
                    below.push(std::mem::take(cell));
                }
            }
            self.line(&mut out, &row, &widths, paint);
            // The terminal wraps these lines, so a command in them can be copied.
            for Cell { text, tone } in below {
                let text = tone.map_or_else(|| text.clone(), |tone| paint.tone(tone, &text));
                out.extend(["  ", &text, "\n"]);
            }
        }
        out
    }

    fn widths(&self, heads: bool, limit: Option<usize>) -> Vec<usize> {
        let mut widths = Vec::with_capacity(self.columns.len());
        for (at, column) in self.columns.iter().enumerate() {
            let cells = self.rows.iter().filter_map(|r| r.get(at)).map(|c| measure_text_width(&c.text));
            let widest = cells.max().unwrap_or(0);
            let empty = widest == 0 && !self.rows.is_empty() && column.keep < 9;
            widths.push(if empty { 0 } else { widest.max(if heads { column.head.len() } else { 0 }) });
        }
        let Some(limit) = limit else { return widths };
        let mut order: Vec<usize> = (0..self.columns.len()).filter(|at| self.columns[*at].keep < 9).collect();
        order.sort_by_key(|at| (self.columns[*at].keep, std::cmp::Reverse(*at)));
        if let Some(at) =
            order.iter().position(|at| self.columns[*at].head == REASON.0).map(|at| order.remove(at))
        {
            let over = total(&widths).saturating_sub(limit);
            widths[at] = widths[at].saturating_sub(over).max(widths[at].min(REASON.1));
            order.push(at);
        }
        for at in order {
            let over = total(&widths).saturating_sub(limit);
            if over == 0 || widths[at] == 0 {
                continue;
            }
            let left = widths[at].saturating_sub(over);
            widths[at] = if left >= NARROWEST { left } else { 0 };
        }
        widths
    }

    fn line(&self, out: &mut String, row: &[Cell], widths: &[usize], paint: &Paint) {
        let mut line = String::new();
        for ((cell, width), column) in row.iter().zip(widths).zip(&self.columns) {
            if *width == 0 {
                continue;
            }
            let text = truncate_str(&cell.text, *width, paint.ellipsis());
            let pad = " ".repeat(width.saturating_sub(measure_text_width(&text)));
            let text = cell.tone.map_or_else(|| text.to_string(), |tone| paint.tone(tone, &text));
            if !line.is_empty() {
                line.push_str("  ");
            }
            line.push_str(&if column.right { format!("{pad}{text}") } else { format!("{text}{pad}") });
        }
        out.push_str(line.trim_end());
        out.push('\n');
    }
}

fn total(widths: &[usize]) -> usize {
    let shown = widths.iter().filter(|w| **w > 0).count();
    widths.iter().sum::<usize>() + 2 * shown.saturating_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_is_quoted_and_holds_no_formula() {
        let mut table = Table::new(["STATE", "OS", "WHY"].map(Column::new));
        table.row([Cell::state(Tone::Good, "ready", &Paint::PLAIN), "=1+1".into(), "a, \"b\"".into()]);
        let mut all = Table::default();
        all.append_site("lyon", table);
        assert_eq!(all.to_csv(true), "SITE,STATE,OS,WHY\nlyon,ready,'=1+1,\"a, \"\"b\"\"\"\n");
        all.mark_stale(&Paint::PLAIN);
        assert!(all.render(&Paint::PLAIN, false, None).starts_with("lyon  ○ ready (last known)"));
    }

    #[test]
    fn a_cause_is_whole_at_every_width() {
        let cause = "the budget db never allows an eviction; add replicas";
        let mut table = Table::new([Column::new("NODE"), Column::cut("WHY", 1)]);
        table.row(["h2".into(), cause.into()]);
        table.row(["h3".into(), "waits".into()]);
        let at = |width| table.render(&Paint::PLAIN, true, Some(width));
        assert_eq!(at(40), format!("NODE  WHY\nh2\n  {cause}\nh3    waits\n"));
        assert!((0..80).all(|width| at(width).matches(cause).count() == 1));
    }
}
