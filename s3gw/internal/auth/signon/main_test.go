package signon_test

import (
	"testing"

	"ashlar/s3gw/internal/auth/kdf"
)

func TestMain(m *testing.M) {
	kdf.WeakenForTests()
	m.Run()
}
