package segment

import "ashlar/internal/seedtest"

func init() { seedtest.FixRapid() }
