//! The abbreviations of time zones that PostgreSQL knows by default (`timezone_abbreviations`).

use chrono_tz::Tz;

/// The meaning of a time zone abbreviation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Abbreviation {
    /// Minutes east of UTC.
    Standard(i16),
    /// Minutes east of UTC, an hour of daylight saving among them.
    Daylight(i16),
    /// The abbreviation's offset has changed over time: the region tells which one it had.
    Region(Tz),
    /// The same, and the region itself uses the abbreviation, though not all the time: between it
    /// means what it meant last.
    Named(Tz),
}

impl Abbreviation {
    /// The abbreviation of this name, in any case.
    pub(crate) fn named(name: &str) -> Option<Abbreviation> {
        let upper = || name.bytes().map(|byte| byte.to_ascii_uppercase());
        let found = ABBREVIATIONS.binary_search_by(|(name, _)| name.bytes().cmp(upper()));
        found.ok().map(|index| ABBREVIATIONS[index].1)
    }
}

use Abbreviation::{Daylight, Named, Region, Standard};

/// Sorted by name.
pub(super) static ABBREVIATIONS: &[(&str, Abbreviation)] = &[
    ("ACDT", Daylight(630)),
    ("ACSST", Daylight(630)),
    ("ACST", Standard(570)),
    ("ACT", Standard(-300)),
    ("ACWST", Standard(525)),
    ("ADT", Daylight(-180)),
    ("AEDT", Daylight(660)),
    ("AESST", Daylight(660)),
    ("AEST", Standard(600)),
    ("AFT", Standard(270)),
    ("AKDT", Daylight(-480)),
    ("AKST", Standard(-540)),
    ("ALMST", Daylight(420)),
    ("ALMT", Standard(360)),
    ("AMST", Region(Tz::Asia__Yerevan)),
    ("AMT", Standard(-240)),
    ("ANAST", Region(Tz::Asia__Anadyr)),
    ("ANAT", Region(Tz::Asia__Anadyr)),
    ("ARST", Region(Tz::America__Argentina__Buenos_Aires)),
    ("ART", Region(Tz::America__Argentina__Buenos_Aires)),
    ("AST", Standard(-240)),
    ("AWSST", Daylight(540)),
    ("AWST", Standard(480)),
    ("AZOST", Daylight(0)),
    ("AZOT", Standard(-60)),
    ("AZST", Region(Tz::Asia__Baku)),
    ("AZT", Region(Tz::Asia__Baku)),
    ("BDST", Daylight(120)),
    ("BDT", Standard(360)),
    ("BNT", Standard(480)),
    ("BORT", Standard(480)),
    ("BOT", Standard(-240)),
    ("BRA", Standard(-180)),
    ("BRST", Daylight(-120)),
    ("BRT", Standard(-180)),
    ("BST", Daylight(60)),
    ("BTT", Standard(360)),
    ("CADT", Daylight(630)),
    ("CAST", Standard(570)),
    ("CCT", Standard(480)),
    ("CDT", Daylight(-300)),
    ("CEST", Daylight(120)),
    ("CET", Standard(60)),
    ("CETDST", Daylight(120)),
    ("CHADT", Daylight(825)),
    ("CHAST", Standard(765)),
    ("CHUT", Standard(600)),
    ("CKT", Region(Tz::Pacific__Rarotonga)),
    ("CLST", Daylight(-180)),
    ("CLT", Region(Tz::America__Santiago)),
    ("COT", Standard(-300)),
    ("CST", Standard(-360)),
    ("CXT", Standard(420)),
    ("DAVT", Region(Tz::Antarctica__Davis)),
    ("DDUT", Standard(600)),
    ("EASST", Region(Tz::Pacific__Easter)),
    ("EAST", Region(Tz::Pacific__Easter)),
    ("EAT", Standard(180)),
    ("EDT", Daylight(-240)),
    ("EEST", Daylight(180)),
    ("EET", Standard(120)),
    ("EETDST", Daylight(180)),
    ("EGST", Daylight(0)),
    ("EGT", Standard(-60)),
    ("EST", Standard(-300)),
    ("FET", Standard(180)),
    ("FJST", Daylight(780)),
    ("FJT", Standard(720)),
    ("FKST", Region(Tz::Atlantic__Stanley)),
    ("FKT", Region(Tz::Atlantic__Stanley)),
    ("FNST", Daylight(-60)),
    ("FNT", Standard(-120)),
    ("GALT", Standard(-360)),
    ("GAMT", Standard(-540)),
    ("GEST", Region(Tz::Asia__Tbilisi)),
    ("GET", Region(Tz::Asia__Tbilisi)),
    ("GFT", Standard(-180)),
    ("GILT", Standard(720)),
    ("GMT", Standard(0)),
    ("GYT", Region(Tz::America__Guyana)),
    ("HKT", Standard(480)),
    ("HST", Standard(-600)),
    ("ICT", Standard(420)),
    ("IDT", Daylight(180)),
    ("IOT", Region(Tz::Indian__Chagos)),
    ("IRKST", Region(Tz::Asia__Irkutsk)),
    ("IRKT", Region(Tz::Asia__Irkutsk)),
    ("IRT", Standard(210)),
    ("IST", Standard(120)),
    ("JAYT", Standard(540)),
    ("JST", Standard(540)),
    ("KDT", Daylight(600)),
    ("KGST", Daylight(360)),
    ("KGT", Region(Tz::Asia__Bishkek)),
    ("KOST", Region(Tz::Pacific__Kosrae)),
    ("KRAST", Region(Tz::Asia__Krasnoyarsk)),
    ("KRAT", Region(Tz::Asia__Krasnoyarsk)),
    ("KST", Standard(540)),
    ("LHDT", Region(Tz::Australia__Lord_Howe)),
    ("LHST", Standard(630)),
    ("LIGT", Standard(600)),
    ("LINT", Region(Tz::Pacific__Kiritimati)),
    ("LKT", Region(Tz::Asia__Colombo)),
    ("MAGST", Region(Tz::Asia__Magadan)),
    ("MAGT", Region(Tz::Asia__Magadan)),
    ("MART", Standard(-570)),
    ("MAWT", Region(Tz::Antarctica__Mawson)),
    ("MDT", Daylight(-360)),
    ("MEST", Daylight(120)),
    ("MESZ", Daylight(120)),
    ("MET", Standard(60)),
    ("METDST", Daylight(120)),
    ("MEZ", Standard(60)),
    ("MHT", Standard(720)),
    ("MMT", Standard(390)),
    ("MPT", Standard(600)),
    ("MSD", Daylight(240)),
    ("MSK", Named(Tz::Europe__Moscow)),
    ("MST", Standard(-420)),
    ("MUST", Daylight(300)),
    ("MUT", Standard(240)),
    ("MVT", Standard(300)),
    ("MYT", Standard(480)),
    ("NDT", Daylight(-150)),
    ("NFT", Standard(-210)),
    ("NOVST", Region(Tz::Asia__Novosibirsk)),
    ("NOVT", Region(Tz::Asia__Novosibirsk)),
    ("NPT", Standard(345)),
    ("NST", Standard(-210)),
    ("NUT", Region(Tz::Pacific__Niue)),
    ("NZDT", Daylight(780)),
    ("NZST", Standard(720)),
    ("NZT", Standard(720)),
    ("OMSST", Region(Tz::Asia__Omsk)),
    ("OMST", Region(Tz::Asia__Omsk)),
    ("PDT", Daylight(-420)),
    ("PET", Standard(-300)),
    ("PETST", Region(Tz::Asia__Kamchatka)),
    ("PETT", Region(Tz::Asia__Kamchatka)),
    ("PGT", Standard(600)),
    ("PHT", Standard(480)),
    ("PKST", Daylight(360)),
    ("PKT", Standard(300)),
    ("PMDT", Daylight(-120)),
    ("PMST", Standard(-180)),
    ("PONT", Standard(660)),
    ("PST", Standard(-480)),
    ("PWT", Standard(540)),
    ("PYST", Daylight(-180)),
    ("PYT", Region(Tz::America__Asuncion)),
    ("RET", Standard(240)),
    ("SADT", Daylight(630)),
    ("SAST", Standard(120)),
    ("SCT", Standard(240)),
    ("SGT", Region(Tz::Asia__Singapore)),
    ("TAHT", Standard(-600)),
    ("TFT", Standard(300)),
    ("TJT", Standard(300)),
    ("TKT", Region(Tz::Pacific__Fakaofo)),
    ("TMT", Region(Tz::Asia__Ashgabat)),
    ("TOT", Standard(780)),
    ("TRUT", Standard(600)),
    ("TVT", Standard(720)),
    ("UCT", Standard(0)),
    ("ULAST", Daylight(540)),
    ("ULAT", Region(Tz::Asia__Ulaanbaatar)),
    ("UT", Standard(0)),
    ("UTC", Standard(0)),
    ("UYST", Daylight(-120)),
    ("UYT", Standard(-180)),
    ("UZST", Daylight(360)),
    ("UZT", Standard(300)),
    ("VET", Region(Tz::America__Caracas)),
    ("VLAST", Region(Tz::Asia__Vladivostok)),
    ("VLAT", Region(Tz::Asia__Vladivostok)),
    ("VOLT", Region(Tz::Europe__Volgograd)),
    ("VUT", Standard(660)),
    ("WADT", Daylight(480)),
    ("WAKT", Standard(720)),
    ("WAST", Standard(420)),
    ("WAT", Standard(60)),
    ("WDT", Daylight(540)),
    ("WET", Standard(0)),
    ("WETDST", Daylight(60)),
    ("WFT", Standard(720)),
    ("WGST", Daylight(-120)),
    ("WGT", Standard(-180)),
    ("XJT", Standard(360)),
    ("YAKST", Region(Tz::Asia__Yakutsk)),
    ("YAKT", Region(Tz::Asia__Yakutsk)),
    ("YAPT", Standard(600)),
    ("YEKST", Daylight(360)),
    ("YEKT", Region(Tz::Asia__Yekaterinburg)),
    ("Z", Standard(0)),
    ("ZULU", Standard(0)),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::{PgTimestamp, USECS_PER_DAY};

    #[test]
    fn abbreviations_are_sorted_for_the_search() {
        assert!(ABBREVIATIONS.windows(2).all(|pair| pair[0].0 < pair[1].0));
    }

    #[test]
    fn regions_that_use_an_abbreviation_are_told_apart() {
        for (name, abbreviation) in ABBREVIATIONS {
            let uses_it = |tz: Tz| {
                (-1200..300).any(|month| {
                    let utc = PgTimestamp(month * 30 * USECS_PER_DAY);
                    super::super::zone::abbreviation(tz, utc).as_deref() == Some(name)
                })
            };
            match abbreviation {
                Region(tz) => assert!(!uses_it(*tz), "{name}"),
                Named(tz) => assert!(uses_it(*tz), "{name}"),
                Standard(_) | Daylight(_) => {}
            }
        }
    }
}
