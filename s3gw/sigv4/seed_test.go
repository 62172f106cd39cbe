package sigv4

import "ashlar/internal/seedtest"

func init() { seedtest.FixRapid() }
