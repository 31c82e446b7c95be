//! E34, E33: an entry of a Rancher catalog, and a plan for it that somebody overtakes.

use super::{pages, shared};

const COMPOSE: &str = "version: '2'
services:
  web: {image: blog, hostname: '${TITLE}', ports: ['${PUBLIC_PORT}:80']}
";
const RANCHER: &str = "version: '2'
catalog:
  name: Blog
  questions:
  - {variable: TITLE, label: Title, type: string, required: true}
  - {variable: PUBLIC_PORT, type: int, default: 8081, required: true}
services:
  web: {scale: 1, health_check: {port: 80, interval: 200}}
";

#[test]
fn e34_e33_an_entry_is_installed_with_its_answers_and_a_plan_holds_until_somebody_else_comes() {
    let Some(fleet) = shared(&[("blog", 80)]) else { return };
    let here = fleet.lab.dir();
    for version in ["blog/9", "blog/10"] {
        std::fs::create_dir_all(here.join(version)).unwrap();
    }
    fleet.file("blog/config.yml", "name: Blog\n").unwrap();
    fleet.file("blog/10/docker-compose.yml", COMPOSE).unwrap();
    fleet.file("blog/10/rancher-compose.yml", RANCHER).unwrap();
    let up = |answers: &str, more: &[&str]| {
        fleet.file("answers", answers).unwrap();
        let mut up = fleet.lab.command(&[&["up", "-f", "blog", "--answers", "answers"], more].concat()).unwrap();
        let out = up.current_dir(&here).output().unwrap();
        (out.status.code().unwrap(), String::from_utf8([out.stdout, out.stderr].concat()).unwrap())
    };
    let (code, said) = up("", &[]);
    assert!(code == 1 && said.contains("TITLE") && said.contains("rancher-compose.yml:5:16"), "{said}");
    assert_eq!(fleet.list(&["stacks"]).unwrap().len(), 0);
    let (code, said) = up("TITLE=horses", &[]);
    assert!(code == 0 && said.contains("blog is up"), "{said}");
    assert!(pages(&fleet, 8081).iter().all(|page| page.contains("name    horses")));

    assert_eq!([up("TITLE=horses", &["--plan"]).0, up("", &["--plan"]).0], [0, 1]);
    let (code, plan) = up("TITLE=mules", &["--plan"]);
    assert_eq!((code, &plan), (2, &up("TITLE=mules", &["--plan"]).1));
    let index = plan.split("--check-index ").nth(1).unwrap().split(' ').next().unwrap();
    fleet.remuda(&["scale", "blog/web=2"]).unwrap();
    let (code, said) = up("TITLE=mules", &["--check-index", index]);
    assert!(code == 1 && said.contains("has changed") && said.contains("mules"), "{said}");
    assert!(pages(&fleet, 8081).iter().all(|page| page.contains("name    horses")));
}
