package textfile

import "testing"

func TestEveryEncodingAndLineEndGivesTheSameText(t *testing.T) {
	t.Parallel()
	for _, content := range []string{
		"é\nb", "\ufeffé\r\nb", "é\rb", "\xff\xfe\xe9\x00\r\x00\n\x00b\x00", "\xfe\xff\x00\xe9\x00\n\x00b",
	} {
		if got := Decode([]byte(content)); got != "é\nb" {
			t.Errorf("%q gives %q", content, got)
		}
	}
}
