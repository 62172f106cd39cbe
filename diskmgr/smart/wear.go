package smart

import (
	"regexp"
	"strings"
)

// wearAttributes are the ids that vendors use for the remaining life of an SSD. The first usable one counts.
var wearAttributes = []int{231, 245, 233, 202, 177}

// wearName tells these attributes from others with the same id, by their names in smartctl's drive database.
var wearName = regexp.MustCompile(`Life.*(Left|Remain|Used)|Remaining_Life|Wearout|Wear_Level`)

// saturatedWear should mean 255 % or more, but some firmware has it in the indicator from the first day.
const saturatedWear = 255

// wearSources are percentages of the write endurance that is used, or Unknown.
type wearSources struct {
	// indicator is ATA's standard one. vendor is the attribute, or the only number of a SCSI or NVMe disk.
	indicator, vendor int64
	// reversible says that the attribute is of a kind that counts upward on some drives.
	reversible bool
}

// percent prefers the indicator.
func (w wearSources) percent() int64 {
	switch {
	case w.indicator == Unknown, w.indicator >= saturatedWear && w.vendor < wearMax:
		return w.vendor
	case w.vendor < wearMax, w.countsUpward():
		return w.indicator
	}
	return max(w.indicator, w.vendor) // some indicators lag behind, or wrap around
}

// countsUpward reports whether the attribute's value is in step with the indicator.
func (w wearSources) countsUpward() bool {
	const rounding = 2
	difference := w.indicator - (100 - w.vendor)
	return w.reversible && w.indicator != Unknown && max(difference, -difference) <= rounding
}

// wearHistory is what a reading with a missing source needs of the earlier ones.
type wearHistory struct {
	// Indicator is the last one, if the drive has ever shown one.
	Indicator *int64 `json:"indicator,omitempty"`
	// Unconfirmed says that the wear comes from a reversible attribute that was never read with an indicator.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}

// observe returns the wear, given that of the last reading.
func (h *wearHistory) observe(w wearSources, last int64) int64 {
	switch {
	case w.indicator != Unknown:
		h.Indicator = new(w.indicator)
		if h.Unconfirmed && w.countsUpward() {
			last = Unknown
		}
		h.Unconfirmed = h.Unconfirmed && w.vendor == Unknown
	case h.Indicator == nil:
		h.Unconfirmed = h.Unconfirmed || w.reversible
	case w.reversible && *h.Indicator < saturatedWear: // only a current indicator tells the direction
		return last
	default:
		w.indicator = *h.Indicator
	}
	if last >= wearMax { // wear does not heal: its counter has wrapped around, is saturated, or was not read
		return max(w.percent(), last)
	}
	return w.percent()
}

func (o *output) ataWear() wearSources {
	w := wearSources{indicator: Unknown}
	if o.RotationRate == 0 { // some hard disks have an arbitrary number there
		w.indicator = or(o.Statistics.entry(enduranceUsed).Value)
	}
	w.vendor, w.reversible = o.vendorWear()
	return w
}

func (o *output) vendorWear() (percent int64, reversible bool) {
	byID := map[int]attribute{}
	for _, a := range o.Attributes.Table {
		byID[a.ID] = a
	}
	// SandForce and other controllers count something else in 177 and 233, with a normalized value of 0 and
	// the writes in 233. smartctl gives them the usual names if it does not know the model.
	countsWrites := byID[233].Name == "Media_Wearout_Indicator" && byID[233].Raw.Value > 100
	for _, id := range wearAttributes {
		a := byID[id]
		value, raw := int64(a.Value), int64(a.Raw.Value)
		switch {
		case !wearName.MatchString(a.Name):
		case id == 202 && (value%256+raw%256)%256 == 100:
			return raw, false // Crucial and Micron: beyond 100 %, the normalized value wraps around
		case id == 231 && strings.HasPrefix(o.Firmware, "SBFK") && raw <= 100:
			return 100 - raw, false // its versions count the normalized value up, down or not at all
		case id == 233 && strings.Contains(o.Model, "hynix SC311") && value+raw == 101:
			return max(0, 100-raw), false // the normalized value counts upward from 1
		case countsWrites && (id == 233 && value == 100 || (id == 233 || id == 177) && value == 0):
		case value <= 100:
			return 100 - value, id == 231 && value+raw == 100
		}
	}
	return Unknown, false
}
