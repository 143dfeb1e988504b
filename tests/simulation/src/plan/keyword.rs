//! Maps enum variants to their keywords in a plan's text form.

/// A word and what it stands for.
pub type KeywordEntry<T> = (&'static str, T);

/// A closed set of choices.
pub trait Keyword: Copy + PartialEq + 'static {
    const KEYWORDS: &'static [KeywordEntry<Self>];

    fn keyword(self) -> &'static str {
        let named = Self::KEYWORDS.iter().find(|(_, choice)| *choice == self);
        named.map(|(keyword, _)| *keyword).expect("every choice has its word in the table")
    }

    fn from_keyword(keyword: &str) -> Option<Self> {
        Self::KEYWORDS.iter().find(|(known, _)| *known == keyword).map(|(_, choice)| *choice)
    }

    fn all() -> impl Iterator<Item = Self> {
        Self::KEYWORDS.iter().map(|(_, choice)| *choice)
    }
}

/// Declares an enum and its [`Keyword`] table, from variants that are written as `Variant = "word"`.
macro_rules! keywords {
    (
        $(#[$attribute:meta])*
        pub enum $name:ident { $($(#[$doc:meta])* $variant:ident $(($field:ty))? $(= $word:literal)?,)+ }
    ) => {
        $(#[$attribute])*
        pub enum $name { $($(#[$doc])* $variant $(($field))?,)+ }

        impl $crate::plan::Keyword for $name {
            const KEYWORDS: &'static [(&'static str, $name)] = &[$($(($word, $name::$variant),)?)+];
        }
    };
}
pub(crate) use keywords;
