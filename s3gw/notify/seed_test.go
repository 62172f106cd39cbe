package notify

import "ashlar/internal/seedtest"

func init() { seedtest.FixRapid() }
