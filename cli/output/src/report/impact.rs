//! The output of `remuda why HOST`.

use remuda_api::resource::status::{HostImpact, ImpactOutcome, ServiceImpact};
use remuda_api::units::counted;

use crate::common::failure::Failure;
use crate::output::listing::{Format, Row, first_line, json, out, outln, print, word};

impl Row for ServiceImpact {
    const COLUMNS: &'static [&'static str] = &["SERVICE", "OUTCOME", "HEALTHY LEFT", "DETAILS"];
    const WIDE: &'static [&'static str] = &[];

    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let left = match self.healthy_elsewhere + self.healthy_here {
            0 => "-".to_owned(),
            all => format!("{} of {all}", self.healthy_elsewhere),
        };
        vec![self.service.clone(), word(&self.outcome), left, first_line(&self.reason)]
    }
}

pub fn show(impact: &HostImpact, format: Format) -> Result<(), Failure> {
    if format == Format::Json {
        return out(&json(impact)?);
    }
    let effects = [
        (ImpactOutcome::Down, "go down"),
        (ImpactOutcome::Interrupted, "be interrupted until replaced"),
        (ImpactOutcome::Degraded, "keep serving with fewer containers"),
    ];
    let effects = effects.into_iter().filter_map(|(outcome, effect)| {
        let count = impact.services.iter().filter(|service| service.outcome == outcome).count();
        (count > 0).then(|| format!("{} would {effect}", counted(count as u64, "service")))
    });
    if impact.services.is_empty() {
        outln!("If {} failed, no service would lose a container.", impact.host)?;
    } else {
        outln!("If {} failed, {}.", impact.host, effects.collect::<Vec<_>>().join(", and "))?;
        out("\n")?;
        print(&impact.services, format)?;
    }
    let volumes = Some(impact.volumes.join(", ")).filter(|names| !names.is_empty());
    let volumes = volumes.map(|names| format!("the current data of these volumes is only on this host: {names}"));
    let notes: Vec<&String> = volumes.iter().chain(&impact.notes).collect();
    out(if notes.is_empty() { "" } else { "\n" })?;
    notes.iter().try_for_each(|note| outln!("note: {note}"))
}
