package smart

import (
	"regexp"
	"strings"
)

// wearAttributes are the ids that vendors use for the remaining life of an SSD. The first usable one counts.
var wearAttributes = []int{231, 245, 233, 202, 177}

// wearName tells these attributes from others with the same id, by their names in smartctl's drive database.
var wearName = regexp.MustCompile(`Life.*(Left|Remain|Used)|Remaining_Life|Wearout|Wear_Level`)

// ataWear returns the percentage of the write endurance that is used, or Unknown. It prefers the standard
// indicator to the vendor's attribute.
func (o *output) ataWear() int64 {
	const (
		// saturated should mean 255 % or more, but some firmware reports it from the first day.
		saturated = 255
		rounding  = 2
	)
	standard, vendor := or(o.Statistics.entry(enduranceUsed).Value), o.vendorWear()
	switch {
	case standard == Unknown, o.RotationRate > 0: // some hard disks have an arbitrary number there
		return vendor
	case standard >= saturated && vendor < wearMax:
		return vendor
	case vendor < wearMax:
		return standard
	case vendor <= 100 && max(standard-(100-vendor), (100-vendor)-standard) <= rounding:
		return standard // the attribute counts upward, in step with the indicator
	}
	return max(standard, vendor) // some indicators lag behind, or wrap around
}

func (o *output) vendorWear() int64 {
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
			return raw // Crucial and Micron: beyond 100 %, the normalized value wraps around
		case id == 231 && strings.HasPrefix(o.Firmware, "SBFK") && raw <= 100:
			return 100 - raw // its versions count the normalized value up, down or not at all
		case countsWrites && (id == 233 && value == 100 || (id == 233 || id == 177) && value == 0):
		case value <= 100:
			return 100 - value
		}
	}
	return Unknown
}
