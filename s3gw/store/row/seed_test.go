package row

import "ashlar/internal/seedtest"

func init() { seedtest.FixRapid() }
