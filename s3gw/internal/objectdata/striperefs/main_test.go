package striperefs_test

import (
	"testing"

	"ashlar/s3gw/internal/storetest"
)

func TestMain(m *testing.M) { storetest.Main(m) }
