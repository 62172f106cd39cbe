#!/usr/bin/env bash
# Runs each fuzz test for the time in $1, because `go test -fuzz` takes only one. If there is a $2, it
# is a regular expression that selects from the lines "FILE:func NAME". An input that fails is saved in
# the package's testdata. Run it at the top of the repository.
set -euo pipefail

output=$(mktemp)
trap 'rm -f "$output"' EXIT

# By default, minimizing one new input may take a minute, in which nothing else is tried.
fuzz() {
  go test -vet=off "./$(dirname "$1")" -run '^$' -fuzz "^$2\$" -fuzztime "$3" -fuzzminimizetime 200x </dev/null | tee "$output"
}

# Go 1.26 can report the end of -fuzztime as a failure (go.dev/issue/75804).
only_time_ended() {
  grep -qx '    context deadline exceeded' "$output" && ! grep -q 'Failing input written' "$output"
}

tests=$(git grep --no-line-number --no-column -oE '^func Fuzz\w+' -- '*_test.go' | grep -E -- "${2:-.}")
status=0
while IFS=': ' read -r file _ name; do
  echo "$file: $name"
  if fuzz "$file" "$name" "$1"; then
    continue
  fi
  if ! only_time_ended || ! fuzz "$file" "$name" "$1"; then
    status=1
  fi
done <<<"$tests"
exit "$status"
