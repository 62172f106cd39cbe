package repair

import "ashlar/internal/seedtest"

func init() { seedtest.FixRapid() }
