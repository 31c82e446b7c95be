//! WordPress with MariaDB, imported with one command and no stack file.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_lab::debian;
use serde_json::{Value, json};

use super::cluster::{Cluster, service};
use crate::docker::applications::support::load;
use crate::docker::applications::wordpress::{install, wait_for_text};

/// It appends the time to `/var/lib/mysql/up` ten times a second while it accepts queries.
const DATABASE: &str = r#"install -d -o mysql /run/mysqld
echo "CREATE DATABASE IF NOT EXISTS wordpress;" > /tmp/init.sql
echo "GRANT ALL ON wordpress.* TO wordpress IDENTIFIED BY '$$(cat /run/secrets/password)';" >> /tmp/init.sql
while sleep 0.1; do mariadb -e 'SELECT 1' >/dev/null 2>&1 && date +%s%3N >>/var/lib/mysql/up; done &
exec mariadbd --user=mysql --bind-address=0.0.0.0 --skip-name-resolve --init-file=/tmp/init.sql"#;

const WEB: &str = r#"cat > /etc/wordpress/config-default.php <<END
<?php
define('DB_HOST', 'db');
define('DB_PASSWORD', file_get_contents('/run/secrets/password'));
define('WP_DEFAULT_THEME', 'twentytwentythree');
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);
END
sed -i s,/var/www/html,/usr/share/wordpress, /etc/apache2/sites-available/000-default.conf
. /etc/apache2/envvars
mkdir -p /run/apache2 /run/lock/apache2
exec apache2 -DFOREGROUND"#;

fn application(image: &str, script: &str, host: &str, check: &str) -> Value {
    json!({
        "image": format!("localhost/{image}:1"),
        "command": ["sh", "-ec", script],
        "secrets": ["password"],
        "healthcheck": {"test": check, "interval": "1s", "timeout": "10s", "start_period": "120s"},
        "stop_grace_period": "60s",
        "deploy": {
            "endpoint_mode": "dnsrr",
            "placement": {"constraints": [format!("node.labels.name == {host}")]},
        },
    })
}

#[test]
#[ignore = "needs --full"]
fn wordpress_is_imported_with_every_post() -> Result<()> {
    let Some(cluster) = Cluster::up("import-blog")? else { return Ok(()) };
    let fleet = &cluster.fleet;
    load(fleet, &debian::MARIADB, "mariadb", &["h2"])?;
    load(fleet, &debian::WORDPRESS, "wordpress", &["h3"])?;
    let mut db = application("mariadb", DATABASE, "h2", "mariadb-admin ping");
    db["volumes"] = json!(["data:/var/lib/mysql"]);
    let mut web = application("wordpress", WEB, "h3", "curl -fsS localhost/motd.txt");
    web["environment"] = json!({"APACHE_CONFDIR": "/etc/apache2"});
    web["configs"] = json!([{"source": "motd", "target": "/usr/share/wordpress/motd.txt"}]);
    web["ports"] = json!([{"target": 80, "published": 8080, "mode": "host"}]);
    let mut agent = service("true");
    agent["deploy"]["mode"] = "global".into();
    cluster.deploy("blog", json!({"db": db, "web": web, "agent": agent}))?;
    cluster.wait_for_tasks(5)?;
    let site = format!("http://{}:8080", fleet.lab.host("h3")?.underlay_ip);
    install(fleet, &site)?;

    let posts = "INSERT INTO wp_posts (post_date, post_title, post_content, post_excerpt, to_ping, pinged, \
                 post_content_filtered) SELECT NOW() - INTERVAL 1 DAY + INTERVAL seq SECOND, CONCAT('Post ', seq), '', '', '', \
                 '', '' FROM seq_1_to_200";
    let task = cluster.tasks(1, "blog_db")?.pop().context("the database runs")?;
    cluster.engines[1].docker(&["exec", &task, "mariadb", "wordpress", "-e", posts])?;

    cluster.import(&["--drain", "2s"])?;
    cluster.wait_for_tasks(0)?;
    wait_for_text(fleet, &site, "Post 200")?;
    wait_for_text(fleet, &format!("{site}/motd.txt"), "costs $5")?;
    let count = "mariadb -N wordpress -e \"SELECT COUNT(*) FROM wp_posts WHERE post_title LIKE 'Post %'\"";
    assert_eq!(cluster.shell("blog/db", count)?, "200");
    assert_eq!(fleet.containers()?.iter().filter(|one| one["health"] == "healthy").count(), 5);

    let import = longest_gap(&cluster)?;
    fleet.remuda(&["restart", "blog/db"])?;
    println!("the database was down for {import:.1?}; a restart takes it down for {:.1?}", longest_gap(&cluster)?);
    Ok(())
}

/// The longest time without a successful query since the last call.
fn longest_gap(cluster: &Cluster) -> Result<Duration> {
    let log = cluster.shell("blog/db", "sleep 1; cat /var/lib/mysql/up; : >/var/lib/mysql/up; sleep 1")?;
    let times = log.lines().map(str::parse).collect::<Result<Vec<u64>, _>>()?;
    ensure!(times.len() > 1, "the database answers no query");
    Ok(Duration::from_millis(times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(0)))
}
