"""The helpers with which the state API asks a node for lists: paging, filters and ids."""

from mobula._program.state import LIMIT, LIMIT_MAX, SCAN_MAX, Filter, Listing, call, check_address, id_bytes, parse_id

__all__ = ["LIMIT", "LIMIT_MAX", "SCAN_MAX", "Filter", "Listing", "call", "check_address", "id_bytes", "parse_id"]
