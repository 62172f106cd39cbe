//go:build integration

package main

import (
	"os"
	"testing"

	"ashlar/tools/dev/devtest"
)

// TestMain raises the default of -parallel, because the tests mostly wait for their containers.
func TestMain(m *testing.M) { os.Exit(devtest.MainInParallel(m, 6)) }
