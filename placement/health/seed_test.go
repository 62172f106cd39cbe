package health

import "ashlar/internal/seedtest"

func init() { seedtest.FixRapid() }
