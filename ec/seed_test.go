package ec

import "ashlar/internal/seedtest"

func init() { seedtest.FixRapid() }
