#!/usr/bin/env bash
# Runs each fuzz test for the time in $1, because `go test -fuzz` takes only one. If there is a $2, it
# is a regular expression that selects from the lines "FILE:func NAME". An input that fails is saved in
# the package's testdata. Run it at the top of the repository.
set -euo pipefail

tests=$(git grep --no-line-number --no-column -oE '^func Fuzz\w+' -- '*_test.go' | grep -E -- "${2:-.}")
status=0
while IFS=': ' read -r file _ name; do
  echo "$file: $name"
  # By default, minimizing one new input may take a minute, in which nothing else is tried.
  go test -vet=off "./$(dirname "$file")" -run '^$' -fuzz "^$name\$" -fuzztime "$1" -fuzzminimizetime 200x </dev/null || status=1
done <<<"$tests"
exit "$status"
