//go:build integration

package main

import (
	"os"
	"testing"

	"ashlar/tools/dev/devtest"
)

// TestMain raises the default of -parallel, because clients and clusters often wait for one another.
func TestMain(m *testing.M) { os.Exit(devtest.MainInParallel(m, 3)) }
