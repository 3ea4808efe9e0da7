//! A key as 24 words of BIP-39, to write it on paper. The last word contains a checksum.

use bip39::{Language, Mnemonic};
use zeroize::Zeroizing;

use crate::error::Error;

/// The number of words of a key.
const WORDS: usize = 24;

/// The words of a key, in rows of six with their numbers.
///
/// # Errors
/// None in practice: the library accepts any 32 bytes.
pub fn write(seed: &[u8; 32]) -> Result<Zeroizing<String>, Error> {
    let words = Mnemonic::from_entropy_in(Language::English, seed)
        .map_err(|e| Error::failed(format!("Cannot convert the key to words: {e}.")))?;
    let mut out = Zeroizing::new(String::with_capacity(WORDS * 16));
    for (at, word) in words.words().enumerate() {
        let end = if at % 6 == 5 { "\n" } else { "  " };
        out.push_str(&format!("{:>2} {word:<8}{end}", at + 1));
    }
    Ok(out)
}

/// Reads the words, with or without their numbers.
///
/// # Errors
/// A word is unknown or missing, or the checksum is wrong. The error never contains what was typed.
pub fn read(text: &str) -> Result<Zeroizing<[u8; 32]>, Error> {
    let mut words = Zeroizing::new(String::with_capacity(text.len()));
    let mut count = 0;
    for word in text.split_whitespace().filter(|w| !w.chars().all(|c| c.is_ascii_digit() || c == '.')) {
        if count > 0 {
            words.push(' ');
        }
        words.push_str(&Zeroizing::new(word.to_lowercase()));
        count += 1;
    }
    let wrong =
        |why: String| Err(Error::usage(why).remedy("compare the order and the spelling with the paper"));
    if count != WORDS {
        return wrong(format!("You typed {count} words, but a key has {WORDS}."));
    }
    match Mnemonic::parse_in_normalized(Language::English, &words) {
        Ok(words) => {
            let (bytes, len) = words.to_entropy_array();
            let bytes = Zeroizing::new(bytes);
            let seed = <[u8; 32]>::try_from(&bytes[..len.min(bytes.len())]);
            seed.map(Zeroizing::new)
                .or_else(|_| wrong("These words stand for a key of another length.".into()))
        }
        Err(bip39::Error::UnknownWord(at)) => {
            wrong(format!("Word {} is not in the word list of BIP-39.", at + 1))
        }
        Err(_) => wrong("The checksum is wrong: at least one word differs from the paper.".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_read_as_they_were_written() {
        for seed in [[0; 32], [7; 32], [255; 32]] {
            let paper = write(&seed).unwrap();
            assert_eq!(paper.lines().count(), 4);
            assert_eq!(*read(&paper).unwrap(), seed);
            let bare: Vec<&str> = paper.split_whitespace().filter(|w| w.parse::<u8>().is_err()).collect();
            assert_eq!(*read(&bare.join(" ").to_uppercase()).unwrap(), seed);
            // A word that was mixed up, left out or misspelt.
            let mut other = bare.clone();
            other.swap(0, 23);
            assert!(bare[0] == bare[23] || read(&other.join(" ")).is_err());
            assert!(read(&bare[1..].join(" ")).unwrap_err().text.contains("23 words"));
            other = bare.clone();
            other[4] = "qubernetes";
            let error = read(&other.join(" ")).unwrap_err();
            assert_eq!(error.text, "Word 5 is not in the word list of BIP-39.");
        }
    }
}
