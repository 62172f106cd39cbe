package layout

import "ashlar/internal/seedtest"

func init() { seedtest.FixRapid() }
