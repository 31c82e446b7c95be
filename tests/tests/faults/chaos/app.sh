# The web server in the containers of a chaos run. It refuses connections while /tmp/refuse exists.
#   /                     the marker and the version
#   /cgi-bin/slow         the same after a second
#   /cgi-bin/via?ADDRESS  the same page of another service, or status 502
trap 'exit 0' TERM
mkdir -p /tmp/www/cgi-bin
echo "<remuda-marker/> version $VERSION" >/tmp/www/index.html
cat >/tmp/www/cgi-bin/via <<'END'
#!/bin/sh
page=$(timeout 4 wget -q -O - "http://$QUERY_STRING/" 2>&1) || printf 'Status: 502 Bad Gateway\r\n'
printf 'Content-Type: text/plain\r\n\r\n%s\n' "$page"
END
cat >/tmp/www/cgi-bin/slow <<'END'
#!/bin/sh
sleep 1
printf 'Content-Type: text/plain\r\n\r\n%s\n' "$(cat /tmp/www/index.html)"
END
chmod +x /tmp/www/cgi-bin/*
while :; do
    test -e /tmp/refuse || httpd -f -h /tmp/www
    sleep 1
done &
wait
