//! WordPress on Apache, with its data in MariaDB.

use anyhow::{Result, ensure};
use remuda_lab::{debian, wait_for};
use remuda_tests::stack::{Fleet, text};

use super::support::{LIMIT, deploy, load, shell, wait_healthy, without_host};

pub const FILE: &str = r#"services:
  db:
    image: localhost/mariadb:VERSION
    command:
      - sh
      - -ec
      - |
        install -d -o mysql /run/mysqld
        echo "CREATE DATABASE IF NOT EXISTS wordpress;" > /tmp/init.sql
        echo "GRANT ALL ON wordpress.* TO wordpress IDENTIFIED BY 'test';" >> /tmp/init.sql
        exec mariadbd --user=mysql --bind-address=0.0.0.0 --skip-name-resolve --init-file=/tmp/init.sql
    volumes: ["data:/var/lib/mysql"]
    healthcheck: {test: mariadb-admin ping, interval: 2s, timeout: 10s, start_period: 120s}
    deploy: {placement: {constraints: [node.hostname == h2]}}
  web:
    image: localhost/wordpress:VERSION
    command:
      - sh
      - -ec
      - |
        cat > /etc/wordpress/config-default.php <<END
        <?php
        define('DB_HOST', 'blog_db');
        define('DB_PASSWORD', 'test');
        define('WP_DEFAULT_THEME', 'twentytwentythree');
        define('WP_HTTP_BLOCK_EXTERNAL', true);
        define('DISABLE_WP_CRON', true);
        END
        sed -i s,/var/www/html,/usr/share/wordpress, /etc/apache2/sites-available/000-default.conf
        rm -f /run/apache2/apache2.pid
        . /etc/apache2/envvars
        mkdir -p /run/apache2 /run/lock/apache2
        exec apache2 -DFOREGROUND
    environment: {APACHE_CONFDIR: /etc/apache2}
    ports: ["8080:80"]
    depends_on: {db: {condition: service_healthy}}
    healthcheck: {test: "curl -fsS -o /dev/null localhost/wp-includes/css/buttons.css", interval: 2s, timeout: 10s}
    deploy: {placement: {constraints: [node.hostname == h3]}}
volumes:
  data: {}
"#;

const TITLE: &str = "Notes from the lab";
/// The fields of the installation form, except the title.
pub const INSTALL_FORM: &str =
    "user_name=admin&admin_password=test&admin_password2=test&pw_weak=1&admin_email=admin@example.test";

#[test]
#[ignore = "needs --full"]
fn wordpress_keeps_its_data_in_mariadb() -> Result<()> {
    let Some(mut fleet) = Fleet::with_docker("wordpress", 3)? else { return Ok(()) };
    load(&fleet, &debian::MARIADB, "mariadb", &["h2"])?;
    load(&fleet, &debian::WORDPRESS, "wordpress", &["h3"])?;
    deploy(&fleet, "blog", FILE, "1")?;
    // The port is published on every host, and this one runs neither container.
    let site = format!("http://{}:8080", fleet.lab.host("h1")?.underlay_ip);
    install(&fleet, &site)?;
    wait_for_text(&fleet, &site, TITLE)?;

    deploy(&fleet, "blog", FILE, "2")?;
    for container in wait_healthy(&fleet, 2)? {
        assert_eq!(shell(&fleet, text(&container, "name"), "echo $IMAGE_VERSION")?, "2");
    }
    wait_for_text(&fleet, &site, TITLE)?;
    shell(&fleet, "blog-db-1", "mariadb wordpress -e \"UPDATE wp_posts SET post_title = 'Last write' WHERE ID = 1\"")?;

    without_host(&mut fleet, "h2", |fleet| wait_for_text(fleet, &site, "Error establishing a database connection"))?;
    wait_healthy(&fleet, 2)?;
    wait_for_text(&fleet, &site, TITLE)?;
    wait_for_text(&fleet, &site, "Last write")
}

fn curl(fleet: &Fleet, args: &[&str]) -> Result<String> {
    fleet.lab.output("client", &[&["curl", "--silent", "--show-error", "--max-time", "120"], args].concat())
}

/// Submits WordPress's installation form.
pub fn install(fleet: &Fleet, site: &str) -> Result<()> {
    wait_for_text(fleet, &format!("{site}/wp-admin/install.php"), "Installation")?;
    let title = format!("weblog_title={TITLE}");

    let page = curl(
        fleet,
        &["--data-urlencode", &title, "--data", INSTALL_FORM, &format!("{site}/wp-admin/install.php?step=2")],
    )?;
    ensure!(page.contains("WordPress has been installed"), "{page}");
    Ok(())
}

pub fn wait_for_text(fleet: &Fleet, url: &str, expected: &str) -> Result<()> {
    wait_for(&format!("{url} shows {expected:?}"), LIMIT, || {
        let page = curl(fleet, &[url])?;
        ensure!(page.contains(expected), "the page starts with {:?}", page.chars().take(500).collect::<String>());
        Ok(Some(()))
    })
}
