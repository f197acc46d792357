# Scrapes the nodes of one Mobula cluster, which targets.yml lists, and evaluates the alerts in alerts.yml.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: mobula # The alerts select this name.
    file_sd_configs:
      - files: [targets.yml]

# To be notified of alerts, name your Alertmanager:
# alerting:
#   alertmanagers:
#     - static_configs:
#         - targets: [localhost:9093]
