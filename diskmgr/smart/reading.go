package smart

import "cmp"

// source is a log or a counter that can be unreadable while the others are read. The history has these names.
type source string

const (
	// Of findings.
	fromAssessment source = "assessment"
	fromAttributes source = "attributes"
	fromSelfTests  source = "self_tests"

	// Of counts. The primary one is an ATA attribute, or the only count of a SCSI or NVMe disk.
	fromPrimary     source = "primary"
	fromOfflineScan source = "offline_scan"
	fromStatistics  source = "statistics"
)

// scsiErrorLogs count different errors, unlike the other sources. smartctl uses these names.
var scsiErrorLogs = []source{"read", "write", "verify"}

// reading is one output of smartctl, by source. Its maps lack the sources that were not read.
type reading struct {
	findings                                     findings
	reallocated, pending, uncorrectable, linkCRC counts
	wear                                         wearSources
	ssd                                          bool
}

// finding is what one log says. It is zero if all is well.
type finding struct {
	Failed  bool   `json:"failed,omitempty"`
	Verdict string `json:"verdict,omitempty"`
	Warning string `json:"warning,omitempty"`
}

type findings map[source]finding

func (f *Facts) setFindings(all findings) {
	assessment, attributes := all[fromAssessment], all[fromAttributes]
	f.Failing = assessment.Failed || attributes.Failed
	f.Verdict = cmp.Or(attributes.Verdict, assessment.Verdict)
	f.Warning = cmp.Or(attributes.Warning, assessment.Warning)
	f.SelfTestFailed = all[fromSelfTests].Failed
}
