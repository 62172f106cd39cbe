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

// errorCount combines a statistic with the count of its attribute. Either may be Unknown.
func (o *output) errorCount(of statistic, vendor int64) int64 {
	entry := o.Statistics.entry(of)
	standard := or(entry.Value)
	switch {
	case entry.Flags.Normalized, standard > plausibleCountMax:
		return vendor
	case o.RotationRate == 0 && vendor != Unknown: // some SSDs have thousands there, and no error by their attributes
		return vendor
	}
	return max(standard, vendor) // a hard disk may maintain only one of them
}
