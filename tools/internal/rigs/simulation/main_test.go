//go:build integration

package simulation

import "testing"

func TestMain(m *testing.M) { Main(m) }
