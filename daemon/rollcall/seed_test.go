package rollcall

import "ashlar/internal/seedtest"

func init() { seedtest.FixRapid() }
