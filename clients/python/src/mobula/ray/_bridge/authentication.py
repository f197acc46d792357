"""What the HTTP clients of Ray's wheel ask about the token."""

from __future__ import annotations

import enum


class AuthenticationMode(enum.IntEnum):
    """Whether a client sends a token."""

    DISABLED = 0
    TOKEN = 1


def _token() -> str:
    from mobula.job_submission._connection import _ray_token

    return _ray_token()


def mode() -> AuthenticationMode:
    """Returns TOKEN if the user has a token. Without one, the server's answer says whether it needs one."""
    return AuthenticationMode.TOKEN if _token() else AuthenticationMode.DISABLED


class TokenLoader:
    """Reads the token from the same places as ``JobSubmissionClient``."""

    @classmethod
    def instance(cls) -> TokenLoader:
        """Returns a loader."""
        return cls()

    def has_token(self, ignore_auth_mode: bool = False) -> bool:
        """Reports whether the user has a token."""
        return bool(_token())

    def get_token_for_http_header(self, ignore_auth_mode: bool = False) -> dict[str, str]:
        """Returns the header that carries the token, or no header."""
        return {"authorization": f"Bearer {token}"} if (token := _token()) else {}
