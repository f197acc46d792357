# The types of the JSON that the dashboard's pages read. They are only declarations, so they add nothing to the pages' size.
version: v2
clean: true
inputs:
  - directory: proto
    types:
      - mobula.v1.NodeService
      - mobula.v1.ActivityService
      - mobula.v1.InspectService
      - mobula.servers.v1.ServersService.ListServers
plugins:
  - local: clients/typescript/node_modules/.bin/protoc-gen-es
    out: services/dashboard/web/src/gen
    include_imports: true
    opt:
      - target=dts
      - json_types=true
