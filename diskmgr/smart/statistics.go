package smart

// statistics is ATA's Device Statistics log. Unlike the attributes, its entries have a standard meaning.
type statistics struct {
	Pages []struct {
		Number int              `json:"number"`
		Table  []statisticEntry `json:"table"`
	} `json:"pages"`
}

type statisticEntry struct {
	Offset int     `json:"offset"`
	Value  *number `json:"value"` // missing unless the drive marks it as valid
	Flags  struct {
		// Normalized means a score, such as 200 for a flawless drive.
		Normalized bool `json:"normalized"`
	} `json:"flags"`
}

// statistic is the place of an entry in the log.
type statistic struct{ page, offset int }

var (
	reallocatedSectors    = statistic{3, 0x20}
	pendingSectors        = statistic{3, 0x38}
	reportedUncorrectable = statistic{4, 0x08}
	interfaceCRCErrors    = statistic{6, 0x18}
	enduranceUsed         = statistic{7, 0x08}
)

// plausibleCountMax excludes the bit patterns that some firmware leaves in entries that it does not maintain.
const plausibleCountMax = 1 << 20

// entry returns one without a value if the drive has no such entry.
func (s *statistics) entry(of statistic) statisticEntry {
	for _, page := range s.Pages {
		for _, entry := range page.Table {
			if (statistic{page.Number, entry.Offset}) == of {
				return entry
			}
		}
	}
	return statisticEntry{}
}

// errorCount returns Unknown unless the entry is a plausible count.
func (s *statistics) errorCount(of statistic) int64 {
	if entry := s.entry(of); !entry.Flags.Normalized && or(entry.Value) <= plausibleCountMax {
		return or(entry.Value)
	}
	return Unknown
}
