#!/usr/bin/env bash
# Runs each fuzz test for the time in $1, because `go test -fuzz` takes only one. An input that
# fails is saved in the package's testdata. Run it at the top of the repository.
set -euo pipefail

tests=$(git grep --no-line-number --no-column -oE '^func Fuzz\w+' -- '*_test.go') # FILE:func NAME
status=0
while IFS=': ' read -r file _ name; do
  echo "$file: $name"
  go test "./$(dirname "$file")" -run '^$' -fuzz "^$name\$" -fuzztime "$1" </dev/null || status=1
done <<<"$tests"
exit "$status"
