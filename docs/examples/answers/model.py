import asyncio
import hashlib


async def generate(document: bytes):
    """Stands in for a language model."""
    opening = " ".join(document[:10_000].decode(errors="replace").split()[:100])
    answer = f"The document has the SHA-256 hash {hashlib.sha256(document).hexdigest()} and begins: {opening}"
    for word in answer.split():
        await asyncio.sleep(0.1)
        yield word + " "
