#!/bin/sh
# Waits until the new process has passed the redaction self-test in every log appender, and records
# the result: prove DIGEST LOG4J_PROPERTIES
# systemd stops the service if this script fails, and sends SIGTERM after the start timeout.
config=$2
refuse() { # WHY
  why=$1
  # On a full disk, the service exits without logging. Checks the log and runtime directories.
  full=$(sed -n 's/.*=\(\/.*\/\)[^/]*$/\1/p' "$config" | sort -u |
    xargs df --output=avail,target 2>/dev/null | awk 'NR > 1 && $1 < 1024 { print $2; exit }')
  [ -z "$full" ] || why="$full is full, see \`strongbox help operations\`"
  echo "stopped, as it has not shown that it redacts its log: $why" >&2
  exit 1
}
record=$RUNTIME_DIRECTORY/started-with
redacts() {
  for name in $appenders; do grep -qxF "appender-$name $1" "$record" || return 1; done
}
trap 'refuse "it had not set up its log when the start timed out or was cancelled"' TERM
# For log4j 2, redactor_sources.py replaces this pattern (_APPENDER).
appenders=$(sed -n 's/^[ \t]*log4j\.appender\.\([^.=: \t]*\)[ \t]*[=:].*/\1/p' "$2")
[ -n "$appenders" ] || refuse "$config has no appender: run \`strongbox run site\`"
# Such an appender would write unredacted lines until the start timeout, which can be long.
for name in $appenders; do
  grep -qxF -e "log4j.appender.$name.layout=strongbox.RedactingLayout" \
    -e "appender.$name.type=RedactedFile" "$config" ||
    refuse "the appender $name in $config does not redact: run \`strongbox run site\`"
done
until redacts "$1"; do
  kill -0 "$MAINPID" 2>/dev/null || refuse "Java ended first, see console.log beside the log"
  sleep 0.1
done
echo "redaction $1" >>"$record"
