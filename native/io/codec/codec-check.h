// The known-answer test of the codec. ISA-L chooses its routines by version and processor, so only a test at run time
// shows what they compute here.
#ifndef OSTRAKA_IO_CODEC_CHECK_H
#define OSTRAKA_IO_CODEC_CHECK_H

#include <string>

#include "codec/codec.h"

namespace ostraka {

// Tests CRC32C, CRC32, encoding (all parity rows and subsets of them) and reconstruction. The expected results are
// computed without ISA-L. Returns a description of the first wrong result, or an empty string.
std::string checkCodec(const Code& code);

}  // namespace ostraka

#endif
