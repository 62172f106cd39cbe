package store

import "ashlar/internal/seedtest"

func init() { seedtest.FixRapid() }
