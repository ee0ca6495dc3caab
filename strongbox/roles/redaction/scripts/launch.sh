#!/bin/sh
# Starts a Java service in place of this shell: launch LOGS JAVA ARGUMENT...
# The JVM's own output, such as thread dumps and fatal errors, is not redacted. It is therefore
# written to the log directory instead of the journal, up to 20 MB for each start.
set -eu
logs=$1; shift
[ ! -e "$logs/console.log" ] || mv -f "$logs/console.log" "$logs/console.log.1"
# Limits the crash reports that a crash loop leaves.
ls -t "$logs" | grep -E '^(hs_err|replay)_' | tail -n +21 | while read -r old; do rm -f "$logs/$old"; done
pipe=$RUNTIME_DIRECTORY/console
rm -f "$pipe"; mkfifo "$pipe"
# The reader ignores the stop signal, so that it captures the service's final output.
(trap '' TERM; exec stdbuf -o0 head -c 20000000) <"$pipe" >"$logs/console.log" &
exec "$@" >"$pipe" 2>&1
