//! The databases of these tests, as shell commands. Each stores numbered rows below `/data`.

use anyhow::Result;
use remuda_lab::debian::{self, Tree};

pub struct Database {
    /// Without one, the image is BusyBox.
    tree: Option<Tree<'static>>,
    /// Starts it in the background, and returns when it accepts connections.
    pub start: &'static str,
    pub stop: &'static str,
    /// Runs in the client's container, and succeeds if the database has acknowledged the row `$row`.
    pub insert: &'static str,
    /// Prints one row per line.
    pub select: &'static str,
    /// The database's own integrity check.
    pub check: &'static str,
}

pub const FILES: Database = Database {
    tree: None,
    start: "mkdir -p /www/cgi-bin && touch /data/rows && \
            printf '#!/bin/sh\\necho $QUERY_STRING >>/data/rows && echo && echo stored\\n' >/www/cgi-bin/add && \
            chmod +x /www/cgi-bin/add && httpd -h /www",
    stop: "kill -KILL -1",
    insert: "timeout 2 wget -qO- http://db/cgi-bin/add?$row | grep -q stored",
    select: "cat /data/rows",
    check: "! grep -v '^[0-9][0-9]*$' /data/rows",
};

pub const POSTGRES: Database = Database {
    tree: Some(debian::POSTGRES),
    start: "install -d -o postgres -m 700 /data/pg && rm -f /data/pg/postmaster.pid && \
            { test -e /data/pg/PG_VERSION || { runuser -u postgres -- initdb --no-locale --no-sync -k -A trust && \
            echo 'host all all all trust' >>/data/pg/pg_hba.conf; }; } && \
            runuser -u postgres -- pg_ctl --wait -t 120 -o '-k /tmp -h 0.0.0.0' start && \
            psql -c 'CREATE TABLE IF NOT EXISTS t (v int PRIMARY KEY)'",
    stop: "runuser -u postgres -- pg_ctl --wait --mode fast stop",
    insert: "timeout 2 psql -q -h db -c \"INSERT INTO t VALUES ($row)\"",
    select: "psql -At -c 'SELECT v FROM t'",
    check: "pg_amcheck --install-missing --heapallindexed --parent-check postgres",
};

pub const MARIADB: Database = Database {
    tree: Some(debian::MARIADB),
    start: "install -d -o mysql /run/mysqld /data/my && \
            { test -e /data/my/mysql || mariadb-install-db --user=mysql --datadir=/data/my; } && \
            { mariadbd --user=mysql --datadir=/data/my --bind-address=0.0.0.0 --skip-name-resolve & server=$!; } && \
            until mariadb-admin ping; do sleep 0.2; done && \
            mariadb -e 'CREATE DATABASE IF NOT EXISTS d; CREATE TABLE IF NOT EXISTS d.t (v int PRIMARY KEY)' && \
            mariadb -e 'CREATE USER IF NOT EXISTS app; GRANT ALL ON d.* TO app'",
    stop: "mariadb-admin shutdown; wait $server",
    insert: "timeout 2 mariadb -h db -u app -e \"INSERT INTO d.t VALUES ($row)\"",
    select: "mariadb -N -e 'SELECT v FROM d.t'",
    check: "mariadb-check --extended d | grep -x 'd.t  *OK'",
};

impl Database {
    /// The files of its image.
    pub fn layer(&self) -> Result<Vec<u8>> {
        let unused = ["./usr/share/doc", "./usr/share/locale", "./usr/share/man", "./var/cache/apt", "./var/lib"];
        match &self.tree {
            Some(tree) => debian::archive(&tree.cached()?, &unused),
            None => remuda_tests::image::busybox(),
        }
    }
}
