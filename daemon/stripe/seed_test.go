package stripe

import "ashlar/internal/seedtest"

func init() { seedtest.FixRapid() }
