package observation

const (
	HistoryMax = historyMax
	FailedMax  = failedMax
	NotableMax = notableMax
)

func (us *UsageSampler) ReportSpilling(total uint64) { us.reportSpilling(total) }
