package docs

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

const (
	siteConfig = "tools/docs/mkdocs.yml"
	// releasedPages lists every page that the site of a release has had, by its path below docs/.
	releasedPages = "tests/docs/testdata/released-pages.txt"
)

// site is what the configuration of the site says about its addresses.
type site struct {
	pages     []string          // the paths of the pages within the site
	redirects map[string]string // from the path of a former page to the path of its successor
}

func readSite(t *testing.T) site {
	t.Helper()
	var config struct {
		Extra struct {
			OutsidePages map[string]string `yaml:"outside_pages"`
		}
		Plugins []yaml.Node // Each is a name, or a map from the name to the options.
	}
	if err := yaml.Unmarshal([]byte(read(t, siteConfig)), &config); err != nil {
		t.Fatal(err)
	}
	s := site{pages: slices.Collect(maps.Values(config.Extra.OutsidePages)), redirects: map[string]string{}}
	for _, path := range documents(t) {
		if page, ok := strings.CutPrefix(path, "docs/"); ok {
			s.pages = append(s.pages, page)
		}
	}
	for _, node := range config.Plugins {
		if node.Kind != yaml.MappingNode {
			continue
		}
		var plugin struct {
			Redirects struct {
				Maps map[string]string `yaml:"redirect_maps"`
			}
		}
		if err := node.Decode(&plugin); err != nil {
			t.Fatal(err)
		}
		maps.Copy(s.redirects, plugin.Redirects.Maps)
	}
	return s
}

func TestEveryReleasedPageExistsOrRedirects(t *testing.T) {
	t.Parallel()
	s := readSite(t)
	for page := range strings.FieldsSeq(read(t, releasedPages)) {
		if s.redirects[page] == "" && !slices.Contains(s.pages, page) {
			t.Errorf("docs/%s is gone: add it to redirect_maps in %s", page, siteConfig)
		}
	}
}

func TestEveryRedirectLeadsFromAFormerPageToACurrentOne(t *testing.T) {
	t.Parallel()
	s := readSite(t)
	for from, to := range s.redirects {
		if slices.Contains(s.pages, from) {
			t.Errorf("%s redirects %s, which would overwrite that page", siteConfig, from)
		}
		if !slices.Contains(s.pages, to) {
			t.Errorf("%s redirects %s to %s, which is not the path of a page", siteConfig, from, to)
		}
	}
}
