// Package frozen tests that what any release stored opens whole.
//
// Each archive in testdata is a small store that the binary of a release wrote, and that was then stopped or
// killed. It has a manifest with that release's responses. The test opens the store with the binary of this tree,
// compares the responses, waits for HEALTHY, writes, and restarts. It then restores the store's metadata backup, or
// recovers it from the data disks and the root secret. Stores of version 6 are also recovered before any upgrade.
// The test uses only commands and HTTP.
//
// A store names its paths and ports, so each test runs in namespaces of its own, and needs root. An archive never
// changes once it is committed. For a new release, add its stores to recipes_test.go, and write those that are missing:
//
//	go test -tags integration ./tools/internal/rigs/frozen -run 'TestStores/7-' -frozen.write COMMIT
//
// An archive has these files:
//
//	manifest.json   how to start the store, and what it must respond
//	data/           the volume of a container, or dev clusters
//	secrets/        the files that the operator supplies, at /run/secrets
package frozen
