//! Tables and YAML files as people write them reach a site with the values that they meant.

use std::fs;

use super::Fleet;
use super::charts::{PROGRAMS, prepare};

const MAP: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: till}\ndata:\n";

#[test]
fn cells_tabs_and_commit_ids_arrive_as_they_were_written() {
    Fleet::test(231, |fleet| {
        fleet.join("lyon", 1, &[])?;
        prepare(fleet)?;
        for folder in ["shops/addons", "build/templates"] {
            fs::create_dir_all(fleet.dir.join(folder))?;
        }
        let aliases = String::from_iter((0..150).map(|n| format!("till{n}: *s\n")));
        for (path, text) in [
            (
                "shops/template.yaml",
                "template: shop\nclusters: {prod: {addons: {info: {file: addons/info.yaml}}}}\n",
            ),
            ("shops/sites.csv", "Site,Title,Zip,Land,Town\nlyon,Store #12,01250,NO,'s-Hertogenbosch\n"),
            (
                "shops/addons/info.yaml",
                &format!("{MAP}  title: $(title)\n  zip: $(zip)\n  land: $(land)\n  town: '$(town)'\n"),
            ),
            ("tab.yaml", &format!("{MAP}  conf: |\n    a {{\n    \tb;\n")),
            ("site.yaml", "clusters: {prod: {addons: {tab: {file: tab.yaml}}}}\n"),
            ("build/Chart.yaml", "apiVersion: v2\nname: build\nversion: 1.0.0\n"),
            ("build/templates/all.yaml", &format!("{MAP}  {{{{- toYaml .Values.build | nindent 2 }}}}\n")),
            ("build.yaml", &format!("build: {{commit: \"12e4567\"}}\nsmall: &s {{cpu: 100m}}\n{aliases}")),
        ] {
            fs::write(fleet.dir.join(path), text)?;
        }
        let from = fleet.site("lyon")?.head()?.index;
        fleet.shell(&format!(
            r#"PATH="{PROGRAMS}:$PATH"
            qb cluster create prod --bundle k8s.qbb --all-sites -y --wait=60s
            qb --site lyon cluster addon set prod build --chart ./build --values build.yaml --plan -o json | grep '"12e4567"'
            fails 2 'data.title: "Store #12"' qb apply -f shops --plan
            qb apply -f shops -y --wait=60s
            qb --site lyon cluster addon set prod tab -f tab.yaml -y --no-wait
            qb --site lyon site export >signed
            for value in '"Store #12"' '"01250"' '"NO"' "\"'s-Hertogenbosch\"" '\tb;'; do grep -F -- "$value" signed; done
            qb --site lyon audit list --from {from} -o csv | grep -E '[0-9]{{4}}-..-..T..:..:..[+-]..:..,'
            qb --site lyon apply -f site.yaml --plan"#
        ))?;
        fleet.soon("qb apply -f shops --plan")?;
        fleet.shell(
            "printf 'Site,Zip,Land,Town\\nlyon,1,2,3\\n' >shops/sites.csv
            fails 1 'sites.csv line 2: in add-on info, .(title) names no column' qb apply -f shops --plan",
        )
    });
}
