//! Reads a table of sites as spreadsheets save it: any common separator and encoding, with titles and empty rows.

use std::collections::{BTreeMap, BTreeSet};

use crate::local::files;

/// The columns that can name a site, by precedence.
const NAME_COLUMNS: [&str; 2] = ["site", "name"];
/// How many rows may come before the header.
const TITLE_ROWS: usize = 30;
/// A last line that is appended to the text. It disappears into a cell if a quote is not closed.
const END: &str = "\0";

/// The row of one site.
#[derive(Debug, PartialEq)]
pub(super) struct Row {
    /// The line on which it begins, from 1.
    pub line: u64,
    /// The cells by [`column_name`]. `site` is always there.
    pub cells: BTreeMap<String, String>,
}

/// The text of a file, and whether it was read as Windows-1252 because it is not Unicode.
///
/// # Errors
/// It is not text.
pub(super) fn decode(bytes: &[u8]) -> Result<(String, bool), String> {
    let legacy = || encoding_rs::WINDOWS_1252.decode_without_bom_handling(bytes).0.into_owned();
    let (text, is_legacy) = files::decode(bytes).map_or_else(|| (legacy(), true), |text| (text, false));
    if text.contains(END) {
        return Err("it is not a text file; save the sheet as \"CSV UTF-8\"".to_owned());
    }
    Ok((text, is_legacy))
}

/// A heading as placeholders name it: `Pod Network` becomes `pod-network`.
pub(super) fn column_name(heading: &str) -> String {
    Vec::from_iter(heading.to_lowercase().replace('_', " ").split_whitespace()).join("-")
}

/// Whether a cell holds the error of a formula, such as `#N/A`, `#REF!` or `#NAME?`.
pub(super) fn is_formula_error(cell: &str) -> bool {
    let is_code = |code: &str| code.ends_with(['!', '?']) || ["N/A", "NV", "N/D", "N/B"].contains(&code);
    cell.strip_prefix('#')
        .is_some_and(|code| is_code(code) && !code.contains(' ') && code == code.to_uppercase())
}

/// A cell without padding, and without the marks that make a spreadsheet treat it as text.
fn cell(raw: &str) -> String {
    let text = raw.replace(['\u{feff}', '\u{200b}', '\u{1a}'], "").replace(['\u{a0}', '\u{202f}'], " ");
    let text = text.trim();
    let formula = text.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"'));
    // After `, ` the reader takes quotes for a part of the value.
    let padded =
        text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).filter(|_| raw.starts_with(' '));
    // Before a letter it is an apostrophe, as in 's-Hertogenbosch.
    let marked =
        text.strip_prefix('\'').filter(|rest| !rest.contains('\'') && !rest.starts_with(char::is_alphabetic));
    formula.or(padded).or(marked).unwrap_or(text).to_owned()
}

/// The records that are not empty, each with its line and without empty cells at its end.
fn records(text: &str, separator: u8) -> impl Iterator<Item = (u64, Vec<String>)> {
    let reader = csv::ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .delimiter(separator)
        .from_reader(text.as_bytes());
    // A flexible reader of valid UTF-8 in memory has no errors.
    reader.into_records().flatten().filter_map(move |record| {
        let start = record.position()?;
        let blank_lines =
            text.get(start.byte() as usize..)?.bytes().take_while(|byte| *byte == b'\n').count();
        let mut cells = Vec::from_iter(record.iter().map(cell));
        cells.truncate(cells.iter().rposition(|cell| !cell.is_empty())? + 1);
        Some((start.line() + blank_lines as u64, cells))
    })
}

/// The separator, line and cells of the header: the first row with a name column, split into most cells.
fn header(text: &str) -> Option<(u8, u64, Vec<String>)> {
    let names_site = |cell: &String| NAME_COLUMNS.contains(&column_name(cell).as_str());
    let first = |separator: &u8| {
        let mut rows = records(text, *separator).take(TITLE_ROWS);
        rows.find(|(_, cells)| cells.iter().any(names_site)).map(|(line, cells)| (*separator, line, cells))
    };
    b"|\t;,".iter().filter_map(first).max_by_key(|(_, _, cells)| cells.len())
}

/// The rows of a table.
///
/// # Errors
/// What is wrong, with its line and remedy.
pub(super) fn parse(text: &str) -> Result<Vec<Row>, String> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n") + "\n" + END;
    let (separator, header_line, headings) =
        header(&text).ok_or("no column is headed `site` or `name`; add a header row")?;
    let columns = Vec::from_iter(headings.iter().map(|heading| column_name(heading)));
    let mut seen = BTreeSet::new();
    if let Some(twice) = columns.iter().find(|column| !column.is_empty() && !seen.insert(*column)) {
        return Err(format!("line {header_line} has the column `{twice}` twice; rename one"));
    }
    let mut all = Vec::from_iter(records(&text, separator));
    if let Some((line, _)) = all.pop().filter(|(_, cells)| *cells != [END]) {
        return Err(format!("line {line} opens a quote that is never closed"));
    }
    let is_comment = |first: &String| first.starts_with('#') && !is_formula_error(first);
    let name_column = NAME_COLUMNS.iter().find_map(|name| columns.iter().position(|column| column == name));
    let mut rows = Vec::new();
    for (line, cells) in all {
        // In another column, `#12` is a shop's number.
        let is_skipped =
            cells.first().is_some_and(is_comment) && (name_column == Some(0) || cells.len() == 1);
        if line <= header_line || cells == headings || is_skipped {
            continue;
        }
        if cells.len() > columns.len() {
            return Err(format!(
                "line {line} has {} cells, but the header has {}; put quotes around values that contain {:?}",
                cells.len(),
                columns.len(),
                char::from(separator)
            ));
        }
        let name = name_column.and_then(|at| cells.get(at)).filter(|name| !name.is_empty());
        let name =
            name.ok_or_else(|| format!("line {line} names no site; fill in the name or delete the row"))?;
        let mut names = vec![("site".to_owned(), name.to_lowercase())];
        names.extend(name_column.map(|at| (columns[at].clone(), name.to_lowercase())));
        let cells = columns.iter().cloned().zip(cells.into_iter().chain(std::iter::repeat(String::new())));
        rows.push(Row { line, cells: cells.filter(|(column, _)| !column.is_empty()).chain(names).collect() });
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> String {
        let row = |row: &Row| format!("{} {}={}", row.line, row.cells["site"], row.cells["shop-town"]);
        decode(bytes)
            .and_then(|(text, _)| parse(&text))
            .map_or_else(|why| why, |rows| Vec::from_iter(rows.iter().map(row)).join("|"))
    }

    #[test]
    fn tables_are_read_as_spreadsheets_save_them() {
        let wide = "\u{feff}name\tshop town\r\nsete\tSète\r\n".encode_utf16().flat_map(u16::to_le_bytes);
        let wide = Vec::from_iter(wide);
        let rows: [(&[u8], &str); 16] = [
            (b"name,shop-town\nlyon,\"a, b\"\nnice", "2 lyon=a, b|3 nice="),
            (b"\xef\xbb\xbfName;Shop_Town;;\r\n\r\nLyon;a,b,c;;\r\n;;;\r\n", "3 lyon=a,b,c"),
            (b"sep=;\rOur shops, 2026\r;site;shop town\r; lyon\xc2\xa0;=\"007\"\r", "4 lyon=007"),
            (b"name;shop town\r\nsete;S\xe8te\r\n\x1a", "2 sete=Sète"),
            (&wide, "2 sete=Sète"),
            (b"name, shop town\nlyon, \"a\"\n# closed,b\nname, shop town\nnice,'1", "2 lyon=a|5 nice=1"),
            (b"no,name,site,shop town\n#12,Big Shop,lyon,a", "2 lyon=a"),
            (b"name,shop town\nlyon,\"a\r\nb\"\nnice,c", "2 lyon=a\nb|4 nice=c"),
            (b"name,shop town\nlyon,'s-Hertogenbosch\nnice,'+33", "2 lyon='s-Hertogenbosch|3 nice=+33"),
            (b"name,shop town\n#REF!,a", "2 #ref!=a"),
            (b"name,shop town\nlyon,\"a\nnice,b\n", "line 2 opens a quote that is never closed"),
            (
                b"name,shop town\nlyon,a,b",
                "line 2 has 3 cells, but the header has 2; put quotes around values that contain ','",
            ),
            (b"name,shop town\n,a", "line 2 names no site; fill in the name or delete the row"),
            (b"name,a,A\n", "line 1 has the column `a` twice; rename one"),
            (b"lyon,a\n", "no column is headed `site` or `name`; add a header row"),
            (b"PK\x03\x04\x14\0\xff", "it is not a text file; save the sheet as \"CSV UTF-8\""),
        ];
        assert_eq!(rows.map(|(bytes, _)| read(bytes)), rows.map(|(_, expected)| expected));
    }
}
