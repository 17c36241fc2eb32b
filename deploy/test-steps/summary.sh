# The summary of a run of deploy/test, which sources this file. It reads the files in WORK.
# shellcheck shell=bash

# Prints the command that repeats each test that failed in the last run of nextest.
list_failed_tests() {
    [[ -r $TEST_REPORT ]] || return 0
    awk -F '"' -v command="$COMMAND" '
        /<testcase / { name = $2 }
        /<(failure|error)[ >\/]/ { printf "%s only \047test(=%s)\047\n", command, name }' "$TEST_REPORT"
}

# Prints the seconds, the package and the name of each test in the last run of nextest.
list_test_times() {
    [[ -r $TEST_REPORT ]] || return 0
    sed -n 's/.*<testcase name="\([^"]*\)" classname="\([^":]*\).* time="\([0-9.]*\)".*/\3 \2 \1/p' "$TEST_REPORT"
}

# print_section TITLE: prints standard input under a title, unless it is empty
print_section() {
    local lines
    lines=$(sed 's/^/    /')
    [[ -n $lines ]] || return 0
    say "$1"
    echo "$lines"
}

# Exits with code 1 if a check has failed.
print_summary() {
    local times=$TARGET/test-times.txt
    sort -rn "$WORK/test-times" >"$times"
    awk '{ total[$2] += $1 } END { for (name in total) printf "%5d  %s\n", total[name], name }' "$times" |
        sort -rn | sed -n 1,8p | print_section "Seconds of tests in the slowest packages"
    awk 'NR <= 8 { printf "%5d  %s\n", $1, $3 }' "$times" |
        print_section "Seconds for the slowest tests (all are in $times)"
    print_section "Seconds for each step" <"$WORK/durations"
    print_section "Left out, with the command that runs it" <"$WORK/left-out"
    sort -u "$AERODB_SKIP_LOG" | print_section "Skipped in whole or in part"
    if [[ -s $WORK/failures ]]; then
        print_section "Failed after $(elapsed_time). These commands repeat each failure:" <"$WORK/failures"
        exit 1
    elif [[ -s $AERODB_SKIP_LOG || -s $WORK/left-out ]]; then
        say "The checks that ran passed in $(elapsed_time)"
    else
        say "All checks passed in $(elapsed_time); none were skipped"
    fi
}
