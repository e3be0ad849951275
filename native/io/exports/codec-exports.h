// The exports for the erasure code and the checksums.
#ifndef OSTRAKA_IO_CODEC_EXPORTS_H
#define OSTRAKA_IO_CODEC_EXPORTS_H

#include "codec/codec.h"
#include "exports/arguments.h"
#include "exports/environment.h"

namespace ostraka {

// Returns the code named by the first two arguments, k and m.
const Code& codeAt(const Arguments& args);

napi_value rebuild(const Arguments& args, Environment&);
napi_value fillShards(const Arguments& args, Environment& environment);
napi_value checkCodecOf(const Arguments& args, Environment&);
napi_value encodeBaselineMs(const Arguments& args, Environment&);
napi_value crc32cOf(const Arguments& args, Environment&);
napi_value putXxh128(const Arguments& args, Environment&);
napi_value frameSeedOf(const Arguments& args, Environment&);
napi_value frameCrcs(const Arguments& args, Environment&);

}  // namespace ostraka

#endif
