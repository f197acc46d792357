package dashboard

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"regexp"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/services/dashboard/internal/record"
)

// reportPage is a report. Its policy allows only the script and the style sheet with the given hashes, and no request
// at all.
const reportPage = `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; script-src '%s'; style-src '%s'; img-src data:; base-uri 'none'; form-action 'none'">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Mobula job report</title>
<link rel="icon" href="data:,">
<style>%s</style>
</head>
<body>
<noscript>This report needs JavaScript.</noscript>
<div id="app"></div>
<script type="application/json" id="mobula-record">%s</script>
<script type="module">%s</script>
</body>
</html>
`

// ReportName returns the default file name of a job's report.
func ReportName(job id.Job) string { return fmt.Sprintf("mobula-job-%.8s.html", job.String()) }

// Report is the pages of a job with their data.
type Report struct {
	// HTML is one file that opens offline.
	HTML []byte
	// Notes are sentences about what the report lacks. The pages show them too.
	Notes []string
}

// Report returns the report of a job.
func (j Jobs) Report(ctx context.Context, job id.Job) (Report, error) {
	r, err := j.record(ctx, job)
	if err != nil {
		return Report{}, err
	}
	page, err := renderReport(r, appScript, appStyle)
	return Report{HTML: page, Notes: r.Notes}, err
}

func renderReport(r *record.Record, script, style string) ([]byte, error) {
	data, err := json.Marshal(r) // It escapes every "<", so no text in the record can close its element.
	if err != nil {
		return nil, fmt.Errorf("encode the record: %w", err)
	}
	// In a script, these sequences occur only in literals, where the escape means the same.
	script = regexp.MustCompile(`(?i)<(/script|!--)`).ReplaceAllString(script, `\x3C$1`)
	return fmt.Appendf(nil, reportPage, policyHash(script), policyHash(style), style, data, script), nil
}

// policyHash returns the source expression with which a content security policy allows an inline element.
func policyHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "sha256-" + base64.StdEncoding.EncodeToString(sum[:])
}
