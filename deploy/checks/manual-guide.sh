# Runs the commands of the three-machine guide in order and unchanged, on the operator's machine.
# Sourced by deploy/checks/manual.
# shellcheck shell=bash disable=SC2154

GUIDE=$ROOT/docs/operations/three-machines.md
# How long the app's user may wait for an answer while a machine dies, seconds.
PAUSE_MAX=5
COMMANDS_MAX=10

# The code blocks up to the app's start, each ending with a zero byte; those of a language are files.
guide_blocks() {
    awk -v wanted="$1" '
        /^## Docker Compose/ { exit }
        /^```/ {
            if (wants) printf "%c", 0
            inside = !inside
            wants = inside && $0 == "```" wanted
            next
        }
        wants { print }' "$GUIDE"
}
mapfile -d '' -t commands < <(guide_blocks '')
mapfile -d '' -t files < <(guide_blocks js)
((${#commands[@]} > 3 && ${#commands[@]} <= COMMANDS_MAX && ${#files[@]} == 1)) ||
    die 1 "the guide has ${#commands[@]} commands and ${#files[@]} files" "expected 4 to $COMMANDS_MAX commands and one app"

work=$FOLDER/desk/root/root/work
cp "$FOLDER"/packages/aerodb_*.deb "$work/"
printf '%s' "${files[0]}" >"$work/app.mjs"

# The public CA: `pebble`, of which the cluster orders its certificate as it does of Let's Encrypt. Without it, or with a program
# that orders none, the machines have a certificate in files.
CA=10.0.0.250
dpkg-deb -x "$FOLDER"/packages/aerodb_*.deb "$FOLDER/package"
program=$FOLDER/package/usr/bin/aerodb
"$program" cert node --dir "$FOLDER/ca" "$CA" db.example.com >/dev/null 2>&1
cat "$FOLDER/ca/ca.crt" >>"$FOLDER/ca/db.example.com/node.crt"
for machine in db1 db2 db3; do
    install -m 644 "$FOLDER"/ca/db.example.com/node.{crt,key} "$FOLDER/ca/ca.crt" -t "$FOLDER/$machine/root/srv"
done
trusted=$FOLDER/ca/ca.crt
from_ca='s#^https_domain.*#https_cert = "/srv/node.crt"#; s#^https_email.*#https_key = "/srv/node.key"#'
if command -v pebble >/dev/null && command -v pebble-challtestsrv >/dev/null &&
    [[ $("$program" server --help) == *--https-domain* ]]; then
    from_ca="s#^https_email.*#&\nacme_directory = \"https://$CA:14000/dir\"\nacme_ca = \"/srv/ca.crt\"#"
    ip addr add "$CA/24" dev wire
    cat >"$FOLDER/pebble.json" <<END
{"pebble": {"listenAddress": "$CA:14000", "managementListenAddress": "$CA:15000", "httpPort": 80, "tlsPort": 443,
  "certificate": "$FOLDER/ca/$CA/node.crt", "privateKey": "$FOLDER/ca/$CA/node.key"}}
END
    pebble-challtestsrv -dns01 "$CA:53" -management "$CA:8055" -defaultIPv4 10.0.0.1 -defaultIPv6 '' \
        -http01 '' -https01 '' -tlsalpn01 '' >"$FOLDER/names.log" 2>&1 &
    PEBBLE_VA_NOSLEEP=1 pebble -config "$FOLDER/pebble.json" -dnsserver "$CA:53" >"$FOLDER/pebble.log" 2>&1 &
    trusted=$FOLDER/root.crt
    wait_for 30 curl -sf --noproxy '*' --cacert "$FOLDER/ca/ca.crt" -o "$trusted" "https://$CA:15000/roots/0" ||
        die 1 "pebble failed to start" "$(cat "$FOLDER/pebble.log")"
else
    skip_check "the guide's ACME steps" "pebble is not installed; using certificate files instead"
fi
cat "$trusted" >>"$FOLDER/desk/root/etc/ssl/certs/ca-certificates.crt"
cp "$trusted" "$FOLDER/desk/root/srv/ca.crt"

# In one shell the first command's variables would stay.
follow() { on desk "export NODE_EXTRA_CA_CERTS=/srv/ca.crt
${commands[0]}
$1"; }

say "From three fresh machines to an app: ${#commands[@]} commands"
last=$((${#commands[@]} - 1))
for ((k = 1; k < last; k += 1)); do
    note "desk# ${commands[k]//$'\n'/$'\n'           }"
    said=$(follow "${commands[k]}" 2>&1 </dev/null) || give_up "command failed: ${commands[k]}" "$said"
    [[ ${commands[k]} != *'>aerodb.toml'* ]] || sed -i "$from_ca" "$work/aerodb.toml"
done

note "desk# ${commands[last]}"
: >"$work/app.log"
follow "${commands[last]}" >"$work/app.log" 2>&1 </dev/null &
visits() { grep -c '"n":' "$work/app.log"; }
has_visits() { (($(visits) >= $1)); }
wait_for 30 has_visits 50 || give_up "the app does not write" "$(tail -n 20 "$work/app.log")"

say "A machine fails"
# The worst one: it leads, and the app is connected to it.
used=$(ip netns exec desk ss -Htn state established dport = :443 | grep -oE '10\.0\.0\.[1-3]:443' | head -n 1)
used=${used%:443} used=${used##*.}
leads() { [[ $(on "db$used" 'aerodb cluster status --output json') == *"\"leader\":$used,"* ]]; }
leads || try "db$used" "aerodb cluster promote $used"
wait_for 30 leads || give_up "node $used is not the leader"
note "stopping db$used, which is the leader and serves the app's connection"
# As when it loses its power: no connection is closed.
ip link set "to-db$used" down
kill -9 "$(cat "$FOLDER/db$used/root/run/aerodb.pid")"
before=$(visits)
wait_for 30 has_visits $((before + 100)) || give_up "the app did not resume" "$(tail -n 20 "$work/app.log")"

say "The machine recovers"
ip link set "to-db$used" up
on "db$used" 'systemctl start aerodb'
three_vote

# Each line has the time of an answer, and the number that was written last.
python3 - "$work/app.log" "$PAUSE_MAX" <<'END'
import datetime, json, sys

lines = open(sys.argv[1]).read().splitlines()
times, pause = [], 0
for number, line in enumerate(lines, 1):
    time, _, found = line.partition(" ")
    assert json.loads(found)[0]["n"] == number, f"unexpected response {number}: {line}"
    times.append(datetime.datetime.fromisoformat(time.replace("Z", "+00:00")).timestamp())
pause = max(after - before for before, after in zip(times, times[1:]))
print(f"    {len(lines)} writes, all read back; the longest pause was {pause:.1f} s")
assert pause < float(sys.argv[2]), "the app was unavailable for too long"
END
say "The guide works as written"
